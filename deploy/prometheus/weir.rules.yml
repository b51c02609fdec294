# Alerts for weir. The scrape job must be named weir; see deploy/prometheus/scrape.yml.
groups:
  - name: weir
    rules:
      - alert: WeirDown
        expr: up{job="weir"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "weir on {{ $labels.instance }} is not responding"
          description: "Producers may not be getting acks. Check systemctl status weir and journalctl -u weir."
      - alert: WeirRefusesPushes
        expr: weir_ready == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "weir on {{ $labels.instance }} is refusing pushes"
          description: "A size limit was reached, the disk is full, or a shard cannot write. Run weir status for the cause."
      - alert: WeirSourceRefuses
        expr: max_over_time(weir_source_refusing[5m]) == 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "source {{ $labels.source }} on {{ $labels.instance }} keeps refusing senders"
          description: "Their records are not stored. Run weir status for the reason and the setting."
      - alert: WeirFillsUp
        expr: weir_used_bytes / weir_max_bytes > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the log on {{ $labels.instance }} is at {{ $value | humanizePercentage }} of its size limit"
          description: "At 100%, weir refuses pushes. Restore the endpoint, or raise wab.max_bytes and restart."
      - alert: WeirFillsUpSoon
        expr: predict_linear(weir_used_bytes[30m], 4 * 3600) > weir_max_bytes and weir_used_bytes / weir_max_bytes > 0.2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "the log on {{ $labels.instance }} will reach its size limit within four hours"
          description: "Records are arriving faster than they are delivered. Check the endpoint and drain.rate_limit."
      - alert: WeirDiskLow
        expr: weir_low_space == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "weir's file system on {{ $labels.instance }} is full"
          description: "weir is refusing pushes but still delivering. Free some space, and it resumes automatically."
      - alert: WeirDeliveryLate
        expr: max by (instance, job) (weir_backlog_oldest_age_seconds) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the oldest record on {{ $labels.instance }} has been waiting for {{ $value | humanizeDuration }}"
          description: "The endpoint is down or too slow. weir status shows the last error."
      - alert: WeirDeliveryHeld
        expr: weir_drain_state{state=~"held|deadletter_full|failed"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "shard {{ $labels.shard }} on {{ $labels.instance }} is not delivering: {{ $labels.state }}"
          description: "held: the endpoint rejects the credentials or address; fix them and run weir reload. deadletter_full: drop or requeue dead letters. failed: see the log."
      - alert: WeirPaused
        expr: weir_paused == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "delivery on {{ $labels.instance }} is paused"
          description: "Delivery was paused with weir drain pause. Run weir drain resume to continue."
      - alert: WeirNewDeadLetters
        expr: sum by (instance, job) (increase(weir_final_dead_letters_total[15m])) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} records on {{ $labels.instance }} were rejected by the endpoint"
          description: "They are kept as dead letters. Inspect them with weir deadletter list, fix the cause, then run weir deadletter requeue --all."
      - alert: WeirDeadLettersFull
        expr: weir_dead_letter_bytes / weir_dead_letter_max_bytes > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the dead-letter store on {{ $labels.instance }} is nearly full"
          description: "Once it is full, rejected records stay in the log, and soon stop their shard. Drop or requeue dead letters."
      - alert: WeirExpired
        expr: sum by (instance, job) (increase(weir_expired_records_total[15m])) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} records on {{ $labels.instance }} expired"
          description: "They were older than drain.max_age and were dropped."
      - alert: WeirDiscarded
        expr: increase(weir_discarded_records_total[15m]) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "a sink on {{ $labels.instance }} lost {{ $value | humanize }} records"
          description: "Its backlog reached max_backlog_bytes, or an operator ran weir drain discard. Restore the endpoint."
      - alert: WeirKeyMissing
        expr: weir_missing_keys > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "records on {{ $labels.instance }} need a key that is not configured"
          description: "weir key list names it. Put it back and run weir reload."
      - alert: WeirDamage
        expr: increase(weir_damaged_total[1h]) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "weir on {{ $labels.instance }} found damaged bytes"
          description: "The damaged data was copied to quarantine; see weir quarantine list. Check the disk."
      - alert: WeirRecordsLost
        expr: increase(weir_quarantined_records_total[1h]) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanize }} records on {{ $labels.instance }} were damaged"
          description: "weir quarantine salvage prints the parts that are still readable. Check the disk."
      - alert: WeirFollowedLinesLost
        expr: increase(weir_followed_losses_total[1h]) > 0
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "A followed file on {{ $labels.instance }} went away before weir had read it"
          description: "weir status names the file. Keep more rotations, or rotate by renaming."
      - alert: WeirDiskFails
        expr: increase(weir_failures_total{step=~"write|sync"}[15m]) > 0
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "writes are failing on {{ $labels.instance }}, step {{ $labels.step }}"
          description: "The affected records were nacked; acked records are intact. Check the disk: dmesg, smartctl."
      - alert: WeirSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, job, le) (rate(weir_fsync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 sync latency is above 500 ms on {{ $labels.instance }}"
          description: "Every durable ack waits for a sync. Check what else is writing to the disk."
      - alert: WeirSinkHangs
        expr: weir_sink_hung_calls > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} sink calls are hung on {{ $labels.instance }}"
          description: "The endpoint accepts connections but does not respond."
