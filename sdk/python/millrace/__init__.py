"""The Python client for Millrace: queries, sending without duplicates, subscriptions that resume, and queue workers."""

from ._client import Client, Sent, Statement
from ._iteration import Subscription
from ._producer import Producer
from ._result import Result
from ._subscription import Change, Snapshot, Update, View
from ._transport import Error
from ._values import Row
from ._worker import Job, Reject, Worker

__all__ = [
    "Change",
    "Client",
    "Error",
    "Job",
    "Producer",
    "Reject",
    "Result",
    "Row",
    "Sent",
    "Snapshot",
    "Statement",
    "Subscription",
    "Update",
    "View",
    "Worker",
]
