# Fluent Bit outputs that send through weir at 127.0.0.1:4318. Pick the one that matches your
# endpoint, and set weir's sink.http.url to the endpoint's address.
pipeline:
  inputs:
    - name: tail
      path: /var/log/app/*.log
  outputs:
    # Elasticsearch or OpenSearch
    - name: es
      match: '*'
      host: 127.0.0.1
      port: 4318
      index: logs
      suppress_type_name: on
      retry_limit: no_limits
    # Loki
    # - name: loki
    #   match: '*'
    #   host: 127.0.0.1
    #   port: 4318
    #   labels: job=app
    #   retry_limit: no_limits
    # Splunk
    # - name: splunk
    #   match: '*'
    #   host: 127.0.0.1
    #   port: 4318
    #   splunk_token: weir-has-the-real-one
    #   retry_limit: no_limits
    # any other HTTP endpoint
    # - name: http
    #   match: '*'
    #   host: 127.0.0.1
    #   port: 4318
    #   uri: /in
    #   format: json_lines
    #   retry_limit: no_limits
