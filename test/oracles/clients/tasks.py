"""What every client is tried with. A task gets the client and the referee, franz-go, which makes topics and looks at what lies in them."""
import itertools
import random
import string

from program import Cannot, Failure, Program, until

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


class Trial:
    """One client's run; topics have names of its own, so that runs may follow or overlap each other."""

    def __init__(self, name, command, referee, run):
        self.name, self.command, self.referee, self.run = name, command, referee, run
        self.client, self.topics = Program(command), []

    def ask(self, do, **request):
        if not self.client.alive():
            self.client = Program(self.command)
        return self.client.ask(do, **request)

    def topic(self, purpose, partitions=1):
        name = f"try.{self.run}.{self.name}.{purpose}"
        self.referee.ask("create", topic=name, partitions=partitions)
        self.topics.append(name)
        return name

    def close(self):
        self.client.kill()
        for topic in self.topics:
            self.referee.ask("delete", topic=topic)


def expect(what, got, want):
    if got != want:
        raise Failure(f"{what}: {str(got)[:300]} instead of {str(want)[:300]}")


def texts(answer):
    return [r["value"] for r in answer["records"]]


def records(*values):
    return [{"key": f"key {i}", "value": value} for i, value in enumerate(values)]


def codec(name):
    def task(t):
        topic = t.topic(name)
        values = [f"{i} " + "the same words again " * 10 for i in range(200)]
        t.ask("send", topic=topic, codec=name, records=records(*values))
        expect("read", texts(t.ask("read", topic=topic, count=len(values))), values)
        expect("compressed in the log", t.referee.ask("batches", topic=topic)["batches"], {name: len(values)})
    return task


def headers(t):
    topic = t.topic("headers")
    sent = {"key": "k", "value": "ü", "headers": {"trace": "a1", "empty": ""}}
    t.ask("send", topic=topic, records=[sent])
    got = t.ask("read", topic=topic, count=1)["records"][0]
    expect("read", {name: got[name] for name in sent}, sent)


def null(t):
    topic = t.topic("null")
    sent = [("a", None), ("a", ""), (None, "b")]
    t.ask("send", topic=topic, records=[{"key": k, "value": v} for k, v in sent])
    stored, got = ([(r["key"], r["value"]) for r in ask("read", topic=topic, count=3)["records"]] for ask in (t.referee.ask, t.ask))
    expect("stored", stored, sent)
    if got != [(k or None, v or None) for k, v in sent]:  # kafka-go reads what is empty as null
        expect("read", got, sent)


def large(t):
    topic = t.topic("large")
    value = "".join(random.Random(1).choices(string.ascii_letters, k=900_000))
    t.ask("send", topic=topic, records=records(value, "small"))
    if texts(t.ask("read", topic=topic, count=2)) != [value, "small"]:
        raise Failure("what came back is not what was sent")


def time(t):
    topic = t.topic("time")
    base = 1_700_000_000_000
    t.referee.ask("send", topic=topic, records=[{"key": None, "value": str(n), "timestamp": base + n} for n in (2, 4, 6, 8)])
    expect("from time 3", texts(t.ask("read", topic=topic, time=base + 3, count=3)), ["4", "6", "8"])
    # Clients say it in three ways that there is no such record: nothing, -1 or the end.
    none = t.ask("read", topic=topic, time=base + 9, count=0)["from"]
    if none not in (None, -1, 4):
        raise Failure(f"from time 9: offset {none}, where there is no record")


def committed(t):
    """Reads what the referee has committed, and not what it has aborted."""
    transactions(t, t.referee.ask, "committed")


def transactions(t, send=None, purpose="transactions"):
    send, topic = send or t.ask, t.topic(purpose)
    for end in ("abort", "commit", "abort", "commit"):
        send("send", topic=topic, transaction=end, records=records(f"{end} 1", f"{end} 2"))
    # A record after them ends what a reader has to wait for: whatever should not be seen would come before it.
    t.referee.ask("send", topic=topic, records=records("last"))
    kept, dropped = ["commit 1", "commit 2"], ["abort 1", "abort 2"]
    expect("committed", texts(t.ask("read", topic=topic, committed=True, count=5)), kept * 2 + ["last"])
    expect("uncommitted", texts(t.ask("read", topic=topic, count=9)), (dropped + kept) * 2 + ["last"])


def admin(t):
    topic = f"try.{t.run}.{t.name}.admin"
    t.ask("create", topic=topic, partitions=3, configs={"retention.ms": "3600000", "cleanup.policy": "compact"})
    t.topics.append(topic)
    t.ask("grow", topic=topic, partitions=5)
    until(lambda: t.ask("partitions", topic=topic)["partitions"] == 5, lambda: "the topic has 5 partitions", 10)
    t.ask("configure", topic=topic, configs={"retention.ms": "7200000"})
    want = {"retention.ms": "7200000", "cleanup.policy": "compact"}
    until(lambda: want.items() <= t.ask("configs", topic=topic)["configs"].items(), lambda: f"the configs are {want}", 10)
    group = Group(t, topic)
    group.join()
    group.round()
    if group.name not in t.ask("groups")["groups"]:
        raise Failure(f"the groups lack {group.name}")
    group.leave()
    t.ask("delete", topic=topic)
    t.topics.remove(topic)
    try:
        t.referee.ask("send", topic=topic, records=records("late"))
    except Failure:
        return
    raise Failure("the topic is still there after its deletion")


class Group:
    def __init__(self, trial, topic, protocol="classic"):
        self.trial, self.topic, self.name, self.protocol = trial, topic, topic + ".group", protocol
        self.members, self.settled, self.sent = [], set(), itertools.count()

    def join(self):
        member = Program(self.trial.command)
        member.tell(do="join", topic=self.topic, group=self.name, protocol=self.protocol)
        self.members.append(member)

    def round(self):
        """Sends until each member has had a share of what was sent at once, which takes as long as the group moves partitions."""
        def take():
            for member in self.members:
                while not member.answers.empty():
                    for value in texts(member.hear(0)):
                        if value in self.settled:
                            raise Failure(f"record {value} comes again, although the group had committed it")
                        shares[value] = member
            return len(shares) >= len(values)

        def share():
            values[:] = [str(next(self.sent)) for _ in range(60)]
            shares.clear()
            self.trial.referee.ask("send", topic=self.topic, records=[{"key": v, "value": v} for v in values])
            until(take, lambda: f"{len(shares)} of {len(values)} records came to {len(self.members)} members")
            return len(set(shares.values())) == len(self.members)

        values, shares = [], {}
        # A member of the protocol "consumer" that was killed counts for the broker's 45 s.
        until(share, lambda: f"only {len(set(shares.values()))} of {len(self.members)} members get records", 120)
        until(lambda: self.trial.referee.ask("lag", group=self.name)["lag"] == 0, lambda: "all is read, but not committed")
        self.settled.update(map(str, range(int(values[-1]) + 1)))

    def leave(self):
        self.members.pop(0).end()

    def die(self):
        self.members.pop(0).kill()

    def close(self):
        for member in self.members:
            member.kill()


def group(t):
    come_and_go(Group(t, t.topic("group", partitions=6)))


def come_and_go(g):
    """Each record is handled, whoever joins, leaves or dies."""
    try:
        for change in (g.join, g.join, g.join, g.leave, g.join, g.die):
            change()
            g.round()
        while g.members:
            g.leave()
        g.join()  # goes on where the others ended
        g.round()
        g.leave()
    finally:
        g.close()


def consumers(t):
    """A group whose partitions the broker assigns: group.protocol=consumer."""
    if t.name not in ("java", "confluent", "franz"):
        raise Cannot("join")
    come_and_go(Group(t, t.topic("consumers", partitions=6), "consumer"))


def upgrade(t):
    """Members go over to the protocol "consumer" one by one, and back."""
    if t.name not in ("java", "confluent", "franz"):
        raise Cannot("join")
    g = Group(t, t.topic("upgrade", partitions=6))
    try:
        g.join()
        g.join()
        g.round()
        for protocol in ("consumer", "consumer", "classic", "classic"):
            g.protocol = protocol
            g.leave()
            g.join()
            g.round()
        while g.members:
            g.leave()
    finally:
        g.close()


def tools(t):
    """The command line tools that have no counterpart in a client."""
    t.ask("tools", patience=200, topic=t.topic("tools", partitions=2))  # some fifteen JVMs


TASKS = {**{name: codec(name) for name in CODECS}, "headers": headers, "null": null, "large": large, "time": time, "committed": committed,
         "transactions": transactions, "group": group, "consumers": consumers, "upgrade": upgrade, "admin": admin, "tools": tools}


def attempt(trial, task):
    """Carries a task out: "ok", "-" where the client has no such call, else the error."""
    try:
        TASKS[task](trial)
    except Cannot:
        return "-"
    except Failure as failure:
        return str(failure)
    return "ok"
