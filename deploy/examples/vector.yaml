# Vector sinks that send through weir at 127.0.0.1:4318. Pick the one that matches your
# endpoint, and set weir's sink.http.url to the endpoint's address.
sources:
  app:
    type: file
    include: [/var/log/app/*.log]
sinks:
  # any HTTP endpoint
  endpoint:
    type: http
    inputs: [app]
    uri: http://127.0.0.1:4318/in
    encoding: {codec: json}
    framing: {method: newline_delimited}
  # Elasticsearch or OpenSearch
  # elasticsearch:
  #   type: elasticsearch
  #   inputs: [app]
  #   endpoints: ["http://127.0.0.1:4318"]
  # Splunk
  # splunk:
  #   type: splunk_hec_logs
  #   inputs: [app]
  #   endpoint: http://127.0.0.1:4318
  #   default_token: weir-has-the-real-one
  #   encoding: {codec: json}
