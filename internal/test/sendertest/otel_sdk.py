"""Emits log records with the OpenTelemetry SDK: otel_sdk.py URL COUNT [grpc]."""

import sys
import time

from opentelemetry._logs import LogRecord
from opentelemetry.sdk._logs import LoggerProvider
from opentelemetry.sdk._logs.export import BatchLogRecordProcessor, LogRecordExportResult

url, count = sys.argv[1], int(sys.argv[2])
if sys.argv[3:] == ["grpc"]:
    from opentelemetry.exporter.otlp.proto.grpc._log_exporter import OTLPLogExporter
else:
    from opentelemetry.exporter.otlp.proto.http._log_exporter import OTLPLogExporter

    url += "/v1/logs"


class RetryingExporter(OTLPLogExporter):
    """Retries until a batch is stored. The base exporter gives up after a few attempts."""

    def export(self, batch):
        while super().export(batch) != LogRecordExportResult.SUCCESS:
            time.sleep(0.05)
        return LogRecordExportResult.SUCCESS


provider = LoggerProvider()
provider.add_log_record_processor(BatchLogRecordProcessor(RetryingExporter(endpoint=url), max_queue_size=count + 1))
logger = provider.get_logger("test")
for n in range(count):
    logger.emit(LogRecord(timestamp=time.time_ns(), body=n))
provider.force_flush(10**9)
provider.shutdown()
