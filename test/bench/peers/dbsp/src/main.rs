//! The star join of test/features/joins on DBSP, with one worker and all state in memory.
//!
//! Each argument is a file of changes. A line is `TABLE,WEIGHT,COLUMN...`, and an empty line ends a
//! transaction. After each file, the program prints the CPU seconds that the changes took, and
//! writes the whole result to FILE.result. Parsing and writing are not measured.

use std::{collections::BTreeMap, error::Error, fmt::Write, fs, thread, time::Duration};

use dbsp::{
    IndexedZSetReader, Runtime, ZWeight,
    mimalloc::MiMalloc,
    utils::{Tup2, Tup5, Tup6},
};

// Feldera's pipelines use this allocator.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

const DIMENSIONS: [&str; 4] = ["customers", "products", "stores", "days"];

/// The ID, the amount, and the keys of the product, the store and the day.
type Fact = Tup5<i64, i64, i64, i64, i64>;

#[derive(Default)]
struct Transaction {
    /// Indexed by the key of the customer.
    facts: Vec<Tup2<i64, Tup2<Fact, ZWeight>>>,
    names: [Vec<Tup2<i64, Tup2<String, ZWeight>>>; 4],
}

fn parse(text: &str) -> Result<Transaction, Box<dyn Error>> {
    let mut changes = Transaction::default();
    for line in text.lines() {
        let fields: Vec<&str> = line.split(',').collect();
        let int = |i: usize| fields[i].parse::<i64>();
        let (weight, id) = (int(1)?, int(2)?);
        match DIMENSIONS.iter().position(|name| *name == fields[0]) {
            Some(i) => changes.names[i].push(Tup2(id, Tup2(fields[3].to_owned(), weight))),
            None => {
                let fact = Tup5(id, int(7)?, int(4)?, int(5)?, int(6)?);
                changes.facts.push(Tup2(int(3)?, Tup2(fact, weight)));
            }
        }
    }
    Ok(changes)
}

/// Returns the user and system time of all threads.
fn cpu_seconds() -> Result<f64, Box<dyn Error>> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields: Vec<&str> = stat.split(' ').collect();
    Ok((fields[13].parse::<f64>()? + fields[14].parse::<f64>()?) / 100.0)
}

fn main() -> Result<(), Box<dyn Error>> {
    let (mut circuit, (facts, names, output)) = Runtime::init_circuit(1, |circuit| {
        let (facts, fact_input) = circuit.add_input_indexed_zset::<i64, Fact>();
        let dimensions = DIMENSIONS.map(|_| circuit.add_input_indexed_zset::<i64, String>());
        let [customers, products, stores, days] = dimensions.each_ref().map(|(stream, _)| stream);
        let star = facts
            .join_index(customers, |_, &Tup5(id, amount, p, s, d), customer| {
                Some((p, Tup5(id, amount, customer.clone(), s, d)))
            })
            .join_index(products, |_, Tup5(id, amount, c, s, d), product| {
                Some((*s, Tup5(*id, *amount, c.clone(), product.clone(), *d)))
            })
            .join_index(stores, |_, Tup5(id, amount, c, p, d), store| {
                Some((*d, Tup5(*id, *amount, c.clone(), p.clone(), store.clone())))
            })
            .join(days, |_, Tup5(id, amount, c, p, s), day| {
                Tup6(*id, *amount, c.clone(), p.clone(), s.clone(), day.clone())
            });
        // A materialized view keeps its result.
        star.accumulate_integrate_trace();
        let name_inputs = dimensions.map(|(_, input)| input);
        Ok((fact_input, name_inputs, star.accumulate_output()))
    })?;

    let mut result = BTreeMap::new();
    for path in std::env::args().skip(1) {
        let text = fs::read_to_string(&path)?;
        let transactions: Result<Vec<_>, _> = text.split_terminator("\n\n").map(parse).collect();
        let mut deltas = Vec::new();

        let begin = cpu_seconds()?;
        for mut changes in transactions? {
            facts.append(&mut changes.facts);
            for (input, rows) in names.iter().zip(&mut changes.names) {
                input.append(rows);
            }
            circuit.transaction()?;
            deltas.push(output.concat());
        }
        thread::sleep(Duration::from_millis(500)); // batches are merged in the background
        println!("{:.2}", cpu_seconds()? - begin);

        for delta in deltas {
            for (row, (), weight) in delta.consolidate().iter() {
                *result.entry(row).or_insert(0) += weight;
            }
        }
        let mut text = String::new();
        for (Tup6(id, amount, c, p, s, d), weight) in result.iter().filter(|(_, w)| **w != 0) {
            writeln!(text, "{weight},{id},{amount},{c},{p},{s},{d}")?;
        }
        fs::write(path + ".result", text)?;
    }
    Ok(())
}
