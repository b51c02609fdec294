# An application that sends OTLP through weir. See docs/operations/containers.md.
services:
  weir:
    build: {context: ../.., dockerfile: deploy/Containerfile}
    restart: unless-stopped
    # More than deliver_before_exit and shutdown_timeout together.
    stop_grace_period: 30s
    environment:
      WEIR_DELIVER_BEFORE_EXIT: 10s
      # The ports are not published, so only this project's containers and this machine reach them.
      WEIR_SOURCE_OTLP_LISTEN: 0.0.0.0:4317,0.0.0.0:4318
      WEIR_SOURCE_OTLP_ALLOW_UNAUTHENTICATED: "true"
      WEIR_SOURCE_OTLP_HOSTS: weir
      WEIR_WAB_COMPRESSION: zstd
      WEIR_SINK: otlp
      WEIR_SINK_URL: https://collector.example.com:4317
    ports:
      - 127.0.0.1:9185:9185
    volumes:
      - weir:/data
    healthcheck:
      test: [CMD, /usr/bin/weir, health]
      interval: 5s

  app:
    image: app
    environment:
      OTEL_EXPORTER_OTLP_ENDPOINT: http://weir:4317
    depends_on:
      weir: {condition: service_healthy}

volumes:
  weir:
