# Scrapes a weir on the same host. The status page, health checks and metrics share one address.
scrape_configs:
  - job_name: weir
    static_configs:
      - targets: ["127.0.0.1:9185"]
