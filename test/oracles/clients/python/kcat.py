"""Tries kcat, a command line program over librdkafka. It has no admin calls, and gives records the time of their sending."""
import json
import subprocess
import sys

from serve import serve

KCAT = ["kcat", "-b", sys.argv[1]]


def run(*args, **options):
    done = subprocess.run([*KCAT, *args], capture_output=True, text=True, timeout=50, **options)
    if done.returncode or "ERROR" in done.stderr:
        raise RuntimeError(done.stderr.strip()[-500:])
    return done.stdout


def send(r):
    options = ["-X", f"transactional.id={r['topic']}"] if r.get("transaction") else []
    if r.get("transaction") == "abort":
        raise NotImplementedError  # only when it is killed
    # Headers, and that what is empty is null, are options of a call: records with them get a call each.
    plain = all(k.get("key") and k["value"] and "headers" not in k for k in r["records"])
    for records in [r["records"]] if plain else ([k] for k in r["records"]):
        headers = [o for name, value in records[0].get("headers", {}).items() for o in ("-H", f"{name}={value}")]
        nulls = ["-Z"] if None in (records[0].get("key"), records[0]["value"]) else []
        lines = "".join(f"{k.get('key') or ''}\t{k['value'] or ''}\n" for k in records)
        run("-P", "-t", r["topic"], "-z", r.get("codec", "none"), "-K", "\t", "-X", "linger.ms=20", *headers, *nulls, *options, input=lines)


def read(r):
    start = 0
    if "time" in r:
        start = int(run("-Q", "-t", f"{r['topic']}:0:{r['time']}").rsplit(" ", 1)[1])
    if not r["count"]:
        return {"records": [], "from": start}
    level = "read_committed" if r.get("committed") else "read_uncommitted"
    lines = run("-C", "-q", "-J", "-t", r["topic"], "-p", "0", "-o", str(start), "-c", str(r["count"]), "-X", f"isolation.level={level}")
    return {"records": [received(line) for line in lines.splitlines()], "from": start}


def received(line):
    m = json.loads(line)
    names = iter(m.get("headers", []))
    return {"offset": m["offset"], "timestamp": m["ts"], "key": m["key"], "value": m["payload"], "headers": dict(zip(names, names))}


def join(r, left):
    member = subprocess.Popen([*KCAT, "-q", "-J", "-u", "-X", "auto.offset.reset=earliest", "-X", "session.timeout.ms=6000",
                               "-X", "heartbeat.interval.ms=500", "-X", "auto.commit.interval.ms=100", "-G", r["group"], r["topic"]],
                              stdout=subprocess.PIPE, text=True)
    yield from members_output(member, left, received)


def members_output(member, left, parse):
    """Ends the process in an orderly way when the member has to leave."""
    import threading
    threading.Thread(target=lambda: (left.wait(), member.terminate()), daemon=True).start()
    for line in member.stdout:
        yield [parse(line)]
    member.wait()


if __name__ == "__main__":
    serve({"send": send, "read": read}, join)
