"""Credits points for payments, and reminds customers of unpaid orders. Usage: worker.py [POSTGRESQL_URL]"""

import sys

import psycopg
from psycopg import errors

CREDIT = "INSERT INTO points VALUES (%s, %s) ON CONFLICT (customer) DO UPDATE SET points = points.points + excluded.points"
REMIND = "INSERT INTO reminded VALUES (%s, %s)"


def finish(db: psycopg.Connection, receipt: str, statement: str, values: list[object]) -> str:
    """Commits a statement together with the acknowledgment of its job, so that it takes effect exactly once."""
    try:
        try:
            with db.transaction():
                db.execute(statement, values)
                db.execute("ACKNOWLEDGE %s", [receipt])
            return "done"
        except errors.SerializationFailure:
            db.execute("RELEASE %s", [receipt])
            return "will be retried"
        except errors.IntegrityError as failure:
            db.execute("REJECT %s REASON %s", [receipt, str(failure)])
            return "rejected"
    except errors.ObjectNotInPrerequisiteState:
        return "its lock has expired"


url = sys.argv[1] if len(sys.argv) > 1 else "postgresql://admin@127.0.0.1:7432/millrace"
with psycopg.connect(url, autocommit=True) as db:
    while True:
        for order, customer, amount, _at, _attempt, receipt in db.execute("RECEIVE 20 FROM rewards WAIT '1 second'"):
            print(f"points for order {order}:", finish(db, receipt, CREDIT, [customer, int(amount)]), flush=True)
        for order, customer, _amount, _attempt, receipt in db.execute("RECEIVE 20 FROM reminders"):
            print(f"reminder for order {order}:", finish(db, receipt, REMIND, [order, customer]), flush=True)
