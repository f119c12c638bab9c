"""The Python client for Millrace: queries, sending without duplicates, subscriptions that resume, and queue workers."""

from ._client import AsyncClient, Client, Sent, Statement
from ._iteration import AsyncSubscription, Subscription
from ._producer import AsyncProducer, Producer
from ._result import Result
from ._subscription import Change, Snapshot, Update, View
from ._transport import Error, UntrustedCertificate
from ._values import Row
from ._worker import AsyncWorker, Job, Postpone, Reject, Worker

__all__ = [
    "AsyncClient",
    "AsyncProducer",
    "AsyncSubscription",
    "AsyncWorker",
    "Change",
    "Client",
    "Error",
    "Job",
    "Postpone",
    "Producer",
    "Reject",
    "Result",
    "Row",
    "Sent",
    "Snapshot",
    "Statement",
    "Subscription",
    "UntrustedCertificate",
    "Update",
    "View",
    "Worker",
]
