"""Sends the trips 0 to COUNT - 1, each exactly once, however often this program or a node is killed.

Usage: produce.py ADDRESS[,ADDRESS...] COUNT, where COUNT is a multiple of 1000.
"""

import sys
import time
from collections.abc import Iterator

import grpc
from millrace.v1.ingest_pb2 import AppendRequest, DescribeProducerRequest
from millrace.v1.ingest_pb2_grpc import IngestStub
from trip_pb2 import Trip

PER_REQUEST = 1000
TEMPORARY = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED}


def trips(sequence: int) -> Iterator[Trip]:
    """Yields the trips of a request. A real producer would read them from its own database or file."""
    for n in range((sequence - 1) * PER_REQUEST, sequence * PER_REQUEST):
        trip = Trip(id=n, rider={"id": n * 7919 % 5000}, ended_at={"seconds": 1_800_000_000 + n})
        if n % 10 == 0:
            trip.canceled = "no driver"
        else:
            trip.completed.cents = 500 + n % 2000
        # v2: trip.city = ("Lisbon", "Oslo")[n % 2]
        yield trip


def produce(ingest: IngestStub, requests: int) -> None:
    """Continues after the last request that the cluster has stored."""
    done = ingest.DescribeProducer(DescribeProducerRequest(stream="trips", producer="dispatch"), timeout=30)
    for sequence in range(done.last_sequence + 1, requests + 1):
        request = AppendRequest(stream="trips", producer="dispatch", sequence=sequence)
        for trip in trips(sequence):
            request.records.records.add(value=trip.SerializeToString())
        response = ingest.Append(request, timeout=30)
        if response.dead_letters:
            print(f"request {sequence}: {response.dead_letter_error}", file=sys.stderr)


def main() -> None:
    while True:
        try:
            with grpc.insecure_channel("ipv4:" + sys.argv[1]) as channel:
                return produce(IngestStub(channel), int(sys.argv[2]) // PER_REQUEST)
        except grpc.RpcError as error:
            if error.code() not in TEMPORARY:
                raise
            time.sleep(0.2)


if __name__ == "__main__":
    main()
