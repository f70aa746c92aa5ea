# Alert rules for Prometheus. ../on-call.md has a section for each.
# The alerts about waits have no thresholds: set `slowMs` of the object. Adapt the others to your work.
# The rules assume that one Prometheus `job` watches one store.
groups:
  # Our server, `serve --backend` and `collectMetrics({ objects })` export these. Several
  # processes may export the same object, so the rules take the maximum.
  - name: quorate-objects
    rules:
      - alert: QuorateJobsFailed
        expr: max by (job, kind, name) (quorate_jobs{state="failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }}: {{ $value }} failed for good"
          runbook: docs/guide/on-call.md#quoratejobsfailed
      - alert: QuorateNoWorker
        expr: |
          max by (job, kind, name) (quorate_jobs{state="ready"} or quorate_saga_runs{state=~"running|compensating"}) > 0
          and max by (job, kind, name) (quorate_workers) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} has work but no worker"
          runbook: docs/guide/on-call.md#quoratenoworker
      - alert: QuorateBacklogOld
        expr: max by (job, kind, name) (quorate_slow_wait_seconds{kind=~"queue|outbox|saga"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }}: due work has waited {{ $value | humanizeDuration }}"
          runbook: docs/guide/on-call.md#quoratebacklogold
      - alert: QuorateConsumerBehind
        expr: max by (job, kind, name, group) (quorate_consumer_slow_wait_seconds) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "topic {{ $labels.name }}: group {{ $labels.group }} is {{ $value | humanizeDuration }} behind"
          runbook: docs/guide/on-call.md#quorateconsumerbehind
      - alert: QuorateSagaNeedsAttention
        expr: max by (job, kind, name) (quorate_saga_runs{state="needs-attention"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "saga {{ $labels.name }}: {{ $value }} runs need attention"
          runbook: docs/guide/on-call.md#quoratesaganeedsattention
      - alert: QuorateLongWait
        expr: max by (job, kind, name) (quorate_slow_wait_seconds{kind=~"lock|rwlock|semaphore"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }}: a caller has waited {{ $value | humanizeDuration }}"
          runbook: docs/guide/on-call.md#quoratelongwait
      - alert: QuorateObjectInTrouble
        expr: |
          max by (job, kind, name) (quorate_objects_in_trouble) > 0
          unless on (job, kind, name) ALERTS{alertname=~"Quorate(JobsFailed|NoWorker|BacklogOld|ConsumerBehind|SagaNeedsAttention|LongWait)"}
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} needs a person"
          runbook: docs/guide/on-call.md#quorateobjectintrouble
      - alert: QuorateMetricsStale
        expr: min by (job) (quorate_objects_age_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The metrics of objects are {{ $value | humanizeDuration }} old"
          runbook: docs/guide/on-call.md#quoratemetricsstale

  # Each process that calls `collectMetrics()` exports these.
  - name: quorate-processes
    rules:
      - alert: QuorateHandlersFailing
        expr: |
          sum by (job, kind, name) (rate(quorate_attempts_total{outcome=~"retry|failed"}[5m]))
          / sum by (job, kind, name) (rate(quorate_attempts_total[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }}: {{ $value | humanizePercentage }} of the attempts fail"
          runbook: docs/guide/on-call.md#quoratehandlersfailing
      - alert: QuorateHoldsLost
        expr: sum by (job, kind, name) (increase(quorate_releases_total{outcome="lost"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }}: a holder lost its session"
          runbook: docs/guide/on-call.md#quorateholdslost
      - alert: QuorateLimitInOutage
        expr: sum by (job, name) (rate(quorate_limit_decisions_total{outcome=~"outage-.*"}[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "limit {{ $labels.name }} decides by onOutage, without the backend"
          runbook: docs/guide/on-call.md#quoratelimitinoutage
      - alert: QuorateBackendUnavailable
        expr: count by (job) (quorate_backend_unavailable > 0)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} processes of {{ $labels.job }} cannot reach their backend"
          runbook: docs/guide/on-call.md#quoratebackendunavailable

  # Only our server exports these. `quorate_term` tells it apart from other targets, such as etcd.
  - name: quorate-servers
    rules:
      - alert: QuorateServerDown
        expr: up == 0 and on (job, instance) last_over_time(quorate_term[1d])
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The server {{ $labels.instance }} does not reply"
          runbook: docs/guide/on-call.md#quorateserverdown
      - alert: QuorateNoLeader
        expr: etcd_server_has_leader == 0 and on (job, instance) quorate_term
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The server {{ $labels.instance }} has no leader"
          runbook: docs/guide/on-call.md#quoratenoleader
      - alert: QuorateStoreNearlyFull
        expr: max by (job) (quorate_nearly_full) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The store uses over 80 % of its quota, and refuses new data at 85 %"
          runbook: docs/guide/on-call.md#quoratestorenearlyfull
      - alert: QuorateAlarmRaised
        expr: max by (job) (quorate_alarms) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The store has raised an alarm"
          runbook: docs/guide/on-call.md#quoratealarmraised
      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, rate(quorate_log_flush_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One in 100 flushes on {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more"
          runbook: docs/guide/on-call.md#quorateslowdisk
      - alert: QuorateDeadlinesOverdue
        expr: max by (job) (quorate_deadline_overdue_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The oldest deadline is {{ $value | humanizeDuration }} late"
          runbook: docs/guide/on-call.md#quoratedeadlinesoverdue
