"""Reports the results of a tool's steps, so that one failure does not hide the others."""

import sys
from contextlib import contextmanager

URL = sys.argv[1].replace("postgres:", "postgresql:", 1)
RELATIONS = ["items", "sales", "plain", "specs", "live", "above", "frozen", "grouped"]


@contextmanager
def step(name):
    try:
        yield lambda *values: print(name, *values)
    except Exception as error:  # noqa: BLE001
        print("FAILED", name, repr(error))
