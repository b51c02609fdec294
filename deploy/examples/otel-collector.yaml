# An OpenTelemetry Collector that exports through weir.
receivers:
  otlp:
    protocols:
      http:
        endpoint: 127.0.0.1:4319
exporters:
  otlphttp:
    # This is weir's address. The backend's address goes in weir's sink.http.url.
    endpoint: http://127.0.0.1:4318
    # With no in-memory queue, the Collector responds only after weir has stored the data.
    sending_queue:
      enabled: false
    # Retry quickly, because weir restarts fast.
    retry_on_failure:
      initial_interval: 100ms
      max_interval: 1s
      max_elapsed_time: 0
service:
  pipelines:
    logs:
      receivers: [otlp]
      exporters: [otlphttp]
