"""Emits a span and a log record in turn, each in a request of its own: otel_signals.py URL COUNT."""

import sys
import time

from opentelemetry._logs import LogRecord
from opentelemetry.exporter.otlp.proto.http._log_exporter import OTLPLogExporter
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk._logs import LoggerProvider
from opentelemetry.sdk._logs.export import SimpleLogRecordProcessor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor

url, count = sys.argv[1], int(sys.argv[2])
logs, traces = LoggerProvider(), TracerProvider()
logs.add_log_record_processor(SimpleLogRecordProcessor(OTLPLogExporter(endpoint=url + "/v1/logs")))
traces.add_span_processor(SimpleSpanProcessor(OTLPSpanExporter(endpoint=url + "/v1/traces")))
for n in range(count):
    traces.get_tracer("test").start_span("work").end()
    logs.get_logger("test").emit(LogRecord(timestamp=time.time_ns(), body=n))
