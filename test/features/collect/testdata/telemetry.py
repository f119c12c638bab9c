"""Sends logs, metrics and a span with the OpenTelemetry SDK, over HTTP and over gRPC. Usage: telemetry.py HTTP_ADDRESS GRPC_ADDRESS"""
import importlib
import sys

from opentelemetry.sdk._logs import LoggerProvider
from opentelemetry.sdk._logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor


def exporter(protocol, module, name, signal):
    kind = getattr(importlib.import_module(f"opentelemetry.exporter.otlp.proto.{protocol}.{module}"), name)
    if protocol == "http":
        return kind(endpoint=f"http://{sys.argv[1]}/v1/{signal}", timeout=100)
    return kind(endpoint=sys.argv[2], insecure=True, timeout=100)


for protocol in "http", "grpc":
    resource = Resource.create({"service.name": protocol})

    logs = LoggerProvider(resource=resource)
    logs.add_log_record_processor(BatchLogRecordProcessor(exporter(protocol, "_log_exporter", "OTLPLogExporter", "logs")))
    for body in "before", "too large " * 10_000, "after":
        logs.get_logger("shop").emit(body=body)
    logs.shutdown()

    traces = TracerProvider(resource=resource)
    traces.add_span_processor(SimpleSpanProcessor(exporter(protocol, "trace_exporter", "OTLPSpanExporter", "traces")))
    traces.get_tracer("shop").start_span("checkout", attributes={"items": 3}).end()
    traces.shutdown()

    reader = PeriodicExportingMetricReader(exporter(protocol, "metric_exporter", "OTLPMetricExporter", "metrics"))
    metrics = MeterProvider(resource=resource, metric_readers=[reader])
    meter = metrics.get_meter("shop")
    meter.create_counter("orders").add(5)
    latency = meter.create_histogram("latency")
    latency.record(10)
    latency.record(30)
    metrics.shutdown()
