"""Prints each trip at least once. The cluster stores the position, so a restart continues where this program has stopped.

Usage: consume.py ADDRESS[,ADDRESS...]
"""

import sys
import time

import grpc
from millrace.v1.log_pb2 import ReadRequest
from millrace.v1.log_pb2_grpc import LogStub
from trip_pb2 import Trip

TEMPORARY = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED}


def consume(log: LogStub) -> None:
    for response in log.Read(ReadRequest(stream="trips", consumer="receipts", follow=True)):
        for record in response.records:
            trip = Trip.FromString(record.value)
            print("trip", trip.id, trip.WhichOneof("outcome"))
        if response.HasField("checkpoint"):
            sys.stdout.flush()  # Commit only what has been processed.
            log.Commit(response.checkpoint, timeout=30)


def main() -> None:
    while True:
        try:
            with grpc.insecure_channel("ipv4:" + sys.argv[1]) as channel:
                consume(LogStub(channel))
        except grpc.RpcError as error:
            if error.code() not in TEMPORARY:
                raise
            time.sleep(0.2)


if __name__ == "__main__":
    main()
