# Alert rules for Prometheus (`rule_files`). docs/metrics.md describes the metrics. Each alert has a
# summary, which names the problem, and a remedy.
groups:
  - name: compute-node
    rules:
      - alert: NodeDown
        # `node` is the name of the job in the configuration that docs/metrics.md shows.
        expr: up{job="node"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot read the metrics of {{ $labels.instance }}.
          remedy: >-
            Run `compute-node health` on its machine, and read the end of its log. If the node is
            ready, check the address in Prometheus' configuration, and that its token has the
            permission `metrics`.

      - alert: NodeNotReady
        expr: node_store_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} refuses new work: its store `{{ $labels.store }}` accepts no
            writes.
          remedy: >-
            Read the cause in the log of the node, and free some space on its disk. The node
            continues by itself.

      - alert: NodeHostFailures
        expr: increase(node_host_failures_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} could not run some slices, with the error `{{ $labels.code }}`.
          remedy: >-
            docs/outcomes.md has a remedy for each error, and the log of the node has the cause.

      - alert: NodeGuestsFail
        # More than ten runs in half an hour, and more than half of all.
        expr: >-
          increase(node_module_runs_total{result="failed"}[30m])
          > ignoring (result) increase(node_module_runs_total{result="done"}[30m])
          > 10
        for: 5m
        labels: {severity: info}
        annotations:
          summary: Most runs of the module {{ $labels.name }} of {{ $labels.token }} fail on {{ $labels.instance }}.
          remedy: >-
            `compute-node list --failed` shows the reasons. Tell the owner of the module.

      - alert: NodeDiskLow
        # 640 MiB with the default settings.
        expr: node_disk_free_bytes < 10 * node_disk_reserved_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The disk with `{{ $labels.directory }}` of {{ $labels.instance }} has only
            {{ $value | humanize1024 }}B left.
          remedy: &space >-
            Free some space, or lower the quotas in config.toml (`queue.outputs_bytes_max`,
            `modules.bytes_max`, `courier.received_bytes_max`).

      - alert: NodeDiskFillsUp
        expr: predict_linear(node_disk_free_bytes[6h], 86400) < node_disk_reserved_bytes
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: >-
            The disk with `{{ $labels.directory }}` of {{ $labels.instance }} will be full within a
            day.
          remedy: *space

      - alert: CourierDestinationStuck
        expr: courier_failing_destinations > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has bundles for {{ $value }} destinations that do not accept
            them.
          remedy: >-
            `compute-node courier list` shows the bundles, and `compute-node courier
            show` the last error of one. `compute-node courier peer list` shows the
            addresses.

      - alert: CourierDeadLetters
        expr: delta(courier_dead[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has given up some bundles."
          remedy: >-
            `compute-node courier list --dead` shows the reasons, and `compute-node
            courier retry` tries them again.

      - alert: NodeQueueGrows
        expr: >-
          node_queue_waiting > node_queue_waiting offset 30m
          and min_over_time(node_queue_waiting[30m]) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            Tasks arrive at {{ $labels.instance }} faster than it runs them: {{ $value }} wait.
          remedy: >-
            Let other machines run some of them (docs/cluster.md), or lower the rate of the tokens
            that send most (`node_token_runs_total`).

      - alert: NodeCertificateExpires
        expr: node_certificate_end_time_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            The TLS certificate of {{ $labels.instance }} expires in
            {{ $value | humanizeDuration }}.
          remedy: >-
            Renew the certificate, and send SIGHUP to the node (`systemctl reload compute-node`).
