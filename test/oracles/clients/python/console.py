"""Tries Kafka's command line tools, a process each, as the scripts kafka-*.sh start them. Arguments: broker, class path."""
import json
import subprocess
import sys
import tempfile

from kcat import members_output
from serve import serve

BROKER = ["--bootstrap-server", sys.argv[1]]
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", "-cp", sys.argv[2]]
TOOLS = "org.apache.kafka.tools."
FORMAT = [o for name in ("timestamp", "offset", "headers", "key", "value") for o in ("--formatter-property", f"print.{name}=true")] \
    + ["--formatter-property", "null.literal=NULL"]


def run(tool, *args, **options):
    # ClusterTool wants its command first.
    words = [*args, *BROKER] if tool == "ClusterTool" else [*BROKER, *args]
    done = subprocess.run([*JAVA, TOOLS + tool, *words], capture_output=True, text=True, timeout=55, **options)
    # Some tools end with 0 and say on standard output what went wrong.
    if done.returncode or "Error" in done.stdout or "Exception" in done.stdout + done.stderr:
        raise RuntimeError(f"{tool} {' '.join(args[:2])}: {(done.stdout + done.stderr).strip()[:500]}")
    return done.stdout


def send(r):
    if r.get("transaction"):
        raise NotImplementedError
    lines = ""
    for k in r["records"]:
        headers = ",".join(f"{name}:{value}" for name, value in k.get("headers", {}).items())
        lines += "\t".join("NULL" if part is None else part for part in (headers or None, k.get("key"), k["value"])) + "\n"
    options = [o for name in ("parse.key=true", "parse.headers=true", "null.marker=NULL") for o in ("--reader-property", name)]
    run("ConsoleProducer", "--topic", r["topic"], "--compression-codec", r.get("codec", "none"), *options, input=lines)


def read(r):
    start = 0
    if "time" in r:
        found = run("GetOffsetShell", "--topic", r["topic"], "--time", str(r["time"])).strip()
        start = int(found.rsplit(":", 1)[1] or -1) if found else None
    if not r["count"]:
        return {"records": [], "from": start}
    lines = run("consumer.ConsoleConsumer", "--topic", r["topic"], "--partition", "0", "--offset", str(start), *FORMAT,
                "--max-messages", str(r["count"]), "--isolation-level", "read_committed" if r.get("committed") else "read_uncommitted")
    return {"records": [received(line) for line in lines.splitlines()], "from": start}


def received(line):
    time, offset, headers, key, value = line.rstrip("\n").split("\t")
    return {"timestamp": int(time.split(":")[1]), "offset": int(offset.split(":")[1]), "key": None if key == "NULL" else key,
            "value": None if value == "NULL" else value,
            "headers": {} if headers == "NO_HEADERS" else dict(h.split(":", 1) for h in headers.split(","))}


def join(r, left):
    options = [o for name in ("auto.offset.reset=earliest", "session.timeout.ms=6000", "heartbeat.interval.ms=500",
                              "auto.commit.interval.ms=100") for o in ("--command-property", name)]
    member = subprocess.Popen([*JAVA, TOOLS + "consumer.ConsoleConsumer", *BROKER, "--topic", r["topic"], "--group", r["group"],
                               *FORMAT, *options], stdout=subprocess.PIPE, text=True)
    yield from members_output(member, left, received)


def tools(r):
    """The tools without a counterpart in other clients, on a topic with two empty partitions."""
    topic, group = r["topic"], r["topic"] + ".group"
    run("ConsoleProducer", "--topic", topic, input="one\ntwo\nthree\n")
    offsets = lambda time: sum(int(line.rsplit(":", 1)[1]) for line in run("GetOffsetShell", "--topic", topic, "--time", time).split())
    check("end offsets", offsets("latest"), 3)

    run("consumer.ConsoleConsumer", "--topic", topic, "--group", group, "--from-beginning", "--max-messages", "3")
    groups = lambda *args: run("consumer.group.ConsumerGroupCommand", "--group", group, *args)
    lag = lambda: sum(int(line.split()[5]) for line in groups("--describe").splitlines() if line.startswith(group))
    check("lag", lag(), 0)
    groups("--reset-offsets", "--to-earliest", "--execute", "--topic", topic)
    check("lag after the reset", lag(), 3)
    groups("--delete")

    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump({"version": 1, "partitions": [{"topic": topic, "partition": p, "offset": -1} for p in (0, 1)]}, file)
        file.flush()
        run("DeleteRecordsCommand", "--offset-json-file", file.name)
    check("start after all records were deleted", offsets("earliest"), 3)

    state = run("TransactionsCommand", "describe-producers", "--topic", topic, "--partition", "0")
    check("columns of describe-producers", state.split()[:2], ["ProducerId", "ProducerEpoch"])
    check("columns of transactions", run("TransactionsCommand", "list").split()[:2], ["TransactionalId", "Coordinator"])
    check("log directories", topic + "-1" in run("LogDirsCommand", "--describe", "--topic-list", topic), True)
    check("cluster id", run("ClusterTool", "cluster-id").startswith("Cluster ID: "), True)
    check("a broker's versions", "Produce(0): " in run("BrokerApiVersionsCommand"), True)


def check(what, got, want):
    if got != want:
        raise RuntimeError(f"{what}: {got} instead of {want}")


def create(r):
    configs = [o for name, value in r.get("configs", {}).items() for o in ("--config", f"{name}={value}")]
    run("TopicCommand", "--create", "--topic", r["topic"], "--partitions", str(r["partitions"]), *configs)


def grow(r):
    run("TopicCommand", "--alter", "--topic", r["topic"], "--partitions", str(r["partitions"]))


def partitions(r):
    return {"partitions": run("TopicCommand", "--describe", "--topic", r["topic"]).count("Leader: ")}


def configure(r):
    run("ConfigCommand", "--alter", "--topic", r["topic"], "--add-config", ",".join(f"{n}={v}" for n, v in r["configs"].items()))


def configs(r):
    lines = run("ConfigCommand", "--describe", "--topic", r["topic"]).splitlines()[1:]
    return {"configs": dict(line.split()[0].split("=", 1) for line in lines)}


def groups(_):
    return {"groups": run("consumer.group.ConsumerGroupCommand", "--list").split()}


def delete(r):
    run("TopicCommand", "--delete", "--topic", r["topic"])


serve({f.__name__: f for f in (send, read, create, grow, partitions, configure, configs, groups, delete, tools)}, join)
