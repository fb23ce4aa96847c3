# Tests of alerts.yml: promtool test rules dashboards/alerts.test.yml
# `1x5` is the value 1 and five more of it; `_x5` is six missing values.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a node that works causes no alert
    interval: 1m
    input_series:
      - {series: 'up{job="node", instance="a"}', values: 1x1000}
      - {series: 'node_store_ready{instance="a", store="disk"}', values: 1x1000}
      - {series: 'node_host_failures_total{instance="a", code="store"}', values: 3x1000}
      # A tenth of the runs fail.
      - series: 'node_module_runs_total{instance="a", name="words", token="t", result="done"}'
        values: 0+9x1000
      - series: 'node_module_runs_total{instance="a", name="words", token="t", result="failed"}'
        values: 0+1x1000
      - {series: 'node_disk_free_bytes{instance="a", directory="state"}', values: 9e11x1000}
      - {series: 'node_disk_reserved_bytes{instance="a", directory="state"}', values: 7e7x1000}
      - {series: 'courier_failing_destinations{instance="a"}', values: 0x1000}
      - {series: 'courier_dead{instance="a"}', values: 5x1000}
      # The queue fills and empties again.
      - {series: 'node_queue_waiting{instance="a"}', values: 0+10x50 0x50 0+10x50 0x800}
      - {series: 'node_certificate_end_time_seconds{instance="a"}', values: 9e9x1000}
    alert_rule_test:
      - {eval_time: 45m, alertname: NodeDown}
      - {eval_time: 45m, alertname: NodeNotReady}
      - {eval_time: 45m, alertname: NodeHostFailures}
      - {eval_time: 45m, alertname: NodeGuestsFail}
      - {eval_time: 45m, alertname: NodeDiskLow}
      - {eval_time: 900m, alertname: NodeDiskFillsUp}
      - {eval_time: 900m, alertname: CourierDestinationStuck}
      - {eval_time: 900m, alertname: CourierDeadLetters}
      - {eval_time: 50m, alertname: NodeQueueGrows}
      - {eval_time: 150m, alertname: NodeQueueGrows}
      - {eval_time: 900m, alertname: NodeCertificateExpires}

  - name: a node that is gone, or accepts no writes
    interval: 1m
    input_series:
      - {series: 'up{job="node", instance="a"}', values: 1x4 0x10}
      - {series: 'node_store_ready{instance="b", store="disk"}', values: 1x4 0x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: NodeDown}
      - eval_time: 10m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a}
            exp_annotations:
              summary: Prometheus cannot read the metrics of a.
              remedy: >-
                Run `compute-node health` on its machine, and read the end of its log. If the node
                is ready, check the address in Prometheus' configuration, and that its token has the
                permission `metrics`.
      - eval_time: 6m
        alertname: NodeNotReady
        exp_alerts:
          - exp_labels: {severity: critical, instance: b, store: disk}
            exp_annotations:
              summary: "b refuses new work: its store `disk` accepts no writes."
              remedy: >-
                Read the cause in the log of the node, and free some space on its disk. The node
                continues by itself.

  - name: failures of the host and of guests
    interval: 1m
    input_series:
      - {series: 'node_host_failures_total{instance="a", code="worker_failed"}', values: 0x10 1x100}
      - series: 'node_module_runs_total{instance="a", name="words", token="t", result="done"}'
        values: 0+1x100
      - series: 'node_module_runs_total{instance="a", name="words", token="t", result="failed"}'
        values: 0+3x100
    alert_rule_test:
      - eval_time: 12m
        alertname: NodeHostFailures
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, code: worker_failed}
            exp_annotations:
              summary: a could not run some slices, with the error `worker_failed`.
              remedy: >-
                docs/outcomes.md has a remedy for each error, and the log of the node has the cause.
      - {eval_time: 30m, alertname: NodeHostFailures}
      - eval_time: 40m
        alertname: NodeGuestsFail
        exp_alerts:
          - exp_labels: {severity: info, instance: a, name: words, token: t}
            exp_annotations:
              summary: Most runs of the module words of t fail on a.
              remedy: >-
                `compute-node list --failed` shows the reasons. Tell the owner of the
                module.

  - name: a disk with little space, and one that loses a gigabyte a minute
    interval: 1m
    input_series:
      - {series: 'node_disk_free_bytes{instance="a", directory="state"}', values: 536870912x100}
      - {series: 'node_disk_reserved_bytes{instance="a", directory="state"}', values: 67108864x100}
      - {series: 'node_disk_free_bytes{instance="b", directory="state"}', values: 9e11-1e9x300}
      - {series: 'node_disk_reserved_bytes{instance="b", directory="state"}', values: 67108864x300}
    alert_rule_test:
      - eval_time: 10m
        alertname: NodeDiskLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, directory: state}
            exp_annotations:
              summary: The disk with `state` of a has only 512MiB left.
              remedy: &space >-
                Free some space, or lower the quotas in config.toml (`queue.outputs_bytes_max`,
                `modules.bytes_max`, `courier.received_bytes_max`).
      - eval_time: 200m
        alertname: NodeDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: warning, instance: b, directory: state}
            exp_annotations:
              summary: The disk with `state` of b will be full within a day.
              remedy: *space

  - name: a courier that cannot deliver
    interval: 1m
    input_series:
      # The first destination recovers within an hour.
      - {series: 'courier_failing_destinations{instance="a"}', values: 1x50 0x100}
      - {series: 'courier_failing_destinations{instance="b"}', values: 2x150}
      - {series: 'courier_dead{instance="b"}', values: 5x100 6x50}
    alert_rule_test:
      - eval_time: 70m
        alertname: CourierDestinationStuck
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: b has bundles for 2 destinations that do not accept them.
              remedy: >-
                `compute-node courier list` shows the bundles, and `compute-node
                courier show` the last error of one. `compute-node courier peer list` shows
                the addresses.
      - eval_time: 105m
        alertname: CourierDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: b has given up some bundles.
              remedy: >-
                `compute-node courier list --dead` shows the reasons, and `compute-node
                courier retry` tries them again.

  - name: a queue that only grows, and a certificate with a week left
    interval: 1m
    input_series:
      - {series: 'node_queue_waiting{instance="a"}', values: 0+10x200}
      - {series: 'node_certificate_end_time_seconds{instance="a"}', values: 612000x200}
    alert_rule_test:
      - eval_time: 100m
        alertname: NodeQueueGrows
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "Tasks arrive at a faster than it runs them: 1000 wait."
              remedy: >-
                Let other machines run some of them (docs/cluster.md), or lower the rate of the
                tokens that send most (`node_token_runs_total`).
      - eval_time: 120m
        alertname: NodeCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: The TLS certificate of a expires in 7d 0h 0m 0s.
              remedy: >-
                Renew the certificate, and send SIGHUP to the node (`systemctl reload
                compute-node`).
