# Alert rules for Switchyard. docs/monitoring.md lists them, docs/runbooks.md says what to do, and alerts_test.yaml
# shows when each one fires.
# The thresholds suit queues whose tasks should start within minutes. Each cluster is expected to be a job of its own.
groups:
  - name: switchyard-queues
    rules:
      # Any sign of life counts: a worker that waits, one that is busy with a long task, or one that came lately.
      # The leases of silent workers do not.
      - alert: SwitchyardNoWorkers
        expr: |
          (
            max by (job, namespace, queue) (switchyard_matching_backlog_age_seconds) > 60
              # Nothing is ready if dead workers hold the first task of every key.
              or max by (job, namespace, queue) (switchyard_matching_key_backlog_age_seconds) > 60
                and on (job, namespace, queue) switchyard_matching_silent_tasks > 0
          )
            unless on (job, namespace, queue) switchyard_matching_queue_paused == 1
            unless on (job, namespace, queue) switchyard_matching_queue_dead_letters == 1
            unless on (job, namespace, queue) switchyard_matching_waiting_polls > 0
            unless on (job, namespace, queue) (
              switchyard_matching_tasks{state="leased"} > 0
                unless on (job, namespace, queue)
                  max by (job, namespace, queue) (switchyard_matching_tasks{state="leased"}) <= max by (job, namespace, queue) (switchyard_matching_silent_tasks)
            )
            unless on (job, namespace, queue) rate(switchyard_matching_tasks_total{event="dispatched"}[2m]) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Tasks wait in {{ $labels.namespace }}/{{ $labels.queue }}, and no worker takes any.
          description: See whether its workers run and reach the server. `switchyard queue describe` lists those that polled lately.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#no-workers

      # Five minutes let a deployment bring the workers for a new kind. The range bridges a lost report between nodes.
      - alert: SwitchyardUnhandledKind
        expr: max by (job, namespace, queue) (max_over_time(switchyard_matching_unhandled_tasks[1m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Tasks wait in {{ $labels.namespace }}/{{ $labels.queue }} whose kind none of its workers handles.
          description: '`switchyard explain` names the kind. Start a worker that handles it, or cancel or move the tasks.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#unhandled-kind

      # Short leases expire before this fires.
      - alert: SwitchyardSilentWorkers
        expr: max by (job, namespace, queue) (switchyard_matching_silent_tasks) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Workers that give no sign of life hold tasks of {{ $labels.namespace }}/{{ $labels.queue }}.
          description: '`switchyard explain` names them. If they have died, `switchyard task update --silent --release` takes the tasks back.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#silent-workers

      # A breaker has either the label limit or the label queue.
      - alert: SwitchyardBreakerStopped
        expr: max by (job, namespace, limit, queue) (switchyard_matching_limit_stopped) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The breaker of {{ $labels.namespace }}/{{ $labels.limit }}{{ $labels.queue }} has stopped delivery.
          description: Task after task has failed, and so do its probes. Delivery resumes when one succeeds.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#breaker-stopped

      - alert: SwitchyardLimitMissing
        expr: max by (job, namespace, limit) (max_over_time(switchyard_matching_limit_missing[1m])) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Queues name the limit {{ $labels.namespace }}/{{ $labels.limit }}, which does not exist.
          description: They deliver nothing. Create it with `switchyard limit set`, or take it from their settings.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#limit-missing

      - alert: SwitchyardBacklogOld
        expr: |
          max by (job, namespace, queue) (switchyard_matching_backlog_age_seconds) > 900
            unless on (job, namespace, queue) switchyard_matching_queue_paused == 1
            unless on (job, namespace, queue) switchyard_matching_queue_dead_letters == 1
            unless on (job, namespace, queue) rate(switchyard_matching_rate_limited_seconds_total[5m]) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A task of {{ $labels.namespace }}/{{ $labels.queue }} has been ready for {{ $value | humanizeDuration }}.
          description: The workers do not keep up, or none of them handles its kind.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#old-backlog

      - alert: SwitchyardRateLimitTooLow
        expr: |
          max by (job, namespace, queue) (switchyard_matching_backlog_age_seconds) > 900
            and on (job, namespace, queue) rate(switchyard_matching_rate_limited_seconds_total[5m]) > 0.5
        for: 5m
        labels: {severity: info}
        annotations:
          summary: A rate limit has kept a task of {{ $labels.namespace }}/{{ $labels.queue }} waiting for {{ $value | humanizeDuration }}.
          description: More workers would not help. Raise the limit, or add fewer tasks.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#rate-limit-too-low

      # The one task of a key that may run is ready only for moments. If ready tasks stay old too, the rules above name the cause.
      - alert: SwitchyardKeyBacklogOld
        expr: |
          max by (job, namespace, queue) (switchyard_matching_key_backlog_age_seconds) > 900
            unless on (job, namespace, queue) switchyard_matching_queue_paused == 1
            unless on (job, namespace, queue) switchyard_matching_queue_dead_letters == 1
            unless on (job, namespace, queue) min_over_time(switchyard_matching_backlog_age_seconds[3m]) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A task of {{ $labels.namespace }}/{{ $labels.queue }} has waited for its key for {{ $value | humanizeDuration }}.
          description: A key gets more tasks than its limit lets run, or a group is stuck. `switchyard task list --state held` shows the tasks.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#a-key-is-behind

      # The second condition keeps a single failure in a quiet queue from being "100 %".
      - alert: SwitchyardTasksFailing
        expr: |
          sum by (job, namespace, queue) (rate(switchyard_matching_tasks_total{event=~"failed|lease_expired"}[10m]))
            / sum by (job, namespace, queue) (rate(switchyard_matching_tasks_total{event=~"failed|lease_expired|completed"}[10m])) > 0.25
          and sum by (job, namespace, queue) (increase(switchyard_matching_tasks_total{event=~"failed|lease_expired"}[10m])) >= 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the attempts in {{ $labels.namespace }}/{{ $labels.queue }} fail.'
          description: The dashboard shows which kinds fail. Expired leases mean that workers crash or hang.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#tasks-fail

      # The events include tasks that went to a dead-letter queue. increase cannot see the value with which a series
      # begins, so deaths before the first scrape are found by comparing with the time before. The series of an empty queue
      # ends after 2 minutes, and may come back with the same value.
      - alert: SwitchyardTasksDied
        expr: |
          sum by (job, namespace, queue) (increase(switchyard_matching_tasks_total{event="dead"}[15m])) > 0
          or sum by (job, namespace, queue) (
            last_over_time(switchyard_matching_tasks_total{event="dead"}[15m]) > 0
              unless last_over_time(switchyard_matching_tasks_total{event="dead"}[15m])
                == last_over_time(switchyard_matching_tasks_total{event="dead"}[30m] offset 15m)
          )
          or (
            max by (job, namespace, queue) (switchyard_matching_tasks{state="dead"})
              unless on (job, namespace, queue) switchyard_matching_tasks{state="dead"} offset 15m
          )
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: Tasks of {{ $labels.namespace }}/{{ $labels.queue }} have failed for good.
          description: '`switchyard queue dead` lists them, unless the queue has a dead-letter queue.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#tasks-died

      - alert: SwitchyardQueueFull
        expr: sum by (job, namespace, queue) (rate(switchyard_matching_tasks_total{event="queue_full"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.queue }} has reached its max_length and refuses tasks.'
          description: Add workers, or raise the limit.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#queue-full

      # As with deaths, the series may begin with the event. Leave out the queues whose tasks are meant to expire.
      - alert: SwitchyardTasksExpired
        expr: |
          sum by (job, namespace, queue) (increase(switchyard_matching_tasks_total{event="expired"}[15m])) > 0
          or sum by (job, namespace, queue) (
            last_over_time(switchyard_matching_tasks_total{event="expired"}[15m]) > 0
              unless last_over_time(switchyard_matching_tasks_total{event="expired"}[15m])
                == last_over_time(switchyard_matching_tasks_total{event="expired"}[30m] offset 15m)
          )
        labels: {severity: warning}
        annotations:
          summary: Tasks of {{ $labels.namespace }}/{{ $labels.queue }} have expired before they started.
          description: '`switchyard explain` says why tasks wait. Add workers, or raise the time to live.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#tasks-expired

      # As with deaths, the series may begin with the event.
      - alert: SwitchyardScheduleMissed
        expr: |
          sum by (job, namespace, queue) (increase(switchyard_matching_schedule_events_total{event="missed"}[15m])) > 0
          or sum by (job, namespace, queue) (
            last_over_time(switchyard_matching_schedule_events_total{event="missed"}[15m]) > 0
              unless last_over_time(switchyard_matching_schedule_events_total{event="missed"}[15m])
                == last_over_time(switchyard_matching_schedule_events_total{event="missed"}[30m] offset 15m)
          )
        labels: {severity: warning}
        annotations:
          summary: A schedule of {{ $labels.namespace }}/{{ $labels.queue }} has dropped fires.
          description: '`switchyard schedule list` shows the schedules.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#schedule-missed

      # Without the count, the rules above that look at the backlog are blind.
      - alert: SwitchyardTasksNotCounted
        expr: |
          count by (job) (switchyard_matching_loaded_partitions)
            unless on (job) time() - switchyard_matching_tasks_counted_timestamp_seconds < 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No node of {{ $labels.job }} reports how many tasks there are.
          description: A part of the store may be unavailable, or the node that counts is not scraped.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#tasks-not-counted

  - name: switchyard-nodes
    rules:
      # A node whose store fails exits, so this is also how such a failure shows.
      - alert: SwitchyardNodeDown
        expr: |
          up{job=~".*switchyard.*", job!~".*(outbox-relay|push-worker).*"} == 0
            # A relay or a push worker is no node, whatever its job is called.
            unless on (job, instance) last_over_time(switchyard_outbox_database_up[1d])
            unless on (job, instance) last_over_time(switchyard_push_url_up[1d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} does not answer.'
          description: The end of its log says why it has stopped.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#node-down

      - alert: SwitchyardNodeNotReady
        expr: switchyard_node_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} is not ready.'
          description: '`switchyard doctor` and its /readyz say why.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#node-not-ready

      # An upgrade, a rollback, another upgrade and a rolling restart stay below this.
      - alert: SwitchyardNodeRestarting
        expr: |
          changes(process_start_time_seconds[10m]) >= 5
            and changes(process_start_time_seconds[3m]) > 0
            and on (job, instance) last_over_time(switchyard_node_ready[10m])
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has restarted at least {{ $value }} times in 10 minutes.'
          description: Its log says why it stops. If it does not, look for a lack of memory.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#node-restarting

      # The range bridges a change of master.
      - alert: SwitchyardMemberSilent
        expr: max by (job, member) (max_over_time(switchyard_store_member_silent_seconds[30s]) or switchyard_store_member_silent_seconds) > 15
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.member }} of {{ $labels.job }} does not answer its master.
          description: Its replica set survives fewer failures. Check the node and the network to it.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#member-silent

      - alert: SwitchyardBrokenLink
        expr: switchyard_cluster_broken_links > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot be called by {{ $value }} of the other nodes.'
          description: '`switchyard shard info` names them. Check firewalls, cluster.advertise and cluster.tls.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#broken-link

      # A single member that is cut off has the alerts above.
      - alert: SwitchyardNoMaster
        expr: avg by (job, replica_set) (switchyard_cluster_master_reachable) < 0.5
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Replica set {{ $labels.replica_set }} of {{ $labels.job }} has no master that its members can reach.
          description: Its tasks can be neither added nor run. `switchyard shard info` says what is missing.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#no-master

      # The last condition keeps an outage that is over from firing.
      - alert: SwitchyardRequestsFailing
        expr: |
          sum by (job, instance) (rate(switchyard_frontend_requests_total{code=~"Internal|Unknown|Unavailable|DataLoss"}[2m]))
            / sum by (job, instance) (rate(switchyard_frontend_requests_total[2m])) > 0.05
          and sum by (job, instance) (irate(switchyard_frontend_requests_total{code=~"Internal|Unknown|Unavailable|DataLoss"}[2m])) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} fails {{ $value | humanizePercentage }} of its requests.'
          description: The label reason of the requests says why; docs/errors.md explains each one.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#requests-fail

      # Hand-overs do not count, so rolling restarts never fire this. It ends when the elections have.
      - alert: SwitchyardFrequentElections
        expr: |
          round(sum by (job, replica_set) (increase(switchyard_cluster_failovers_total[30m]))) >= 5
            and sum by (job, replica_set) (increase(switchyard_cluster_failovers_total[4m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Replica set {{ $labels.replica_set }} of {{ $labels.job }} has lost its master {{ $value }} times in 30 minutes.
          description: Look for crashes, pauses, a lack of CPU and slow disks.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#frequent-elections

      # Raise the time if rebuilding a member usually takes longer.
      - alert: SwitchyardMemberWithoutVote
        expr: switchyard_store_voteless > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has no vote in its replica set.'
          description: The set survives fewer failures. `switchyard shard info` says what the member waits for.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#member-without-a-vote

      - alert: SwitchyardSlowSyncs
        expr: rate(switchyard_store_log_sync_seconds_sum[5m]) / rate(switchyard_store_log_sync_seconds_count[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A sync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}.
          description: Writes may wait that long. Check the volume's I/O limits, or the database.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#slow-syncs

      # Either the disk is near the limit at which adds are refused, or its last hour leads to no space within four more.
      # Once space has been freed, that hour no longer counts.
      - alert: SwitchyardDiskFilling
        expr: |
          (
            switchyard_store_disk_low > 0
              or predict_linear(switchyard_store_disk_left_bytes[1h], 4 * 3600) < 0 and switchyard_store_disk_left_bytes offset 1h
                and switchyard_store_disk_left_bytes <= 1.1 * min_over_time(switchyard_store_disk_left_bytes[1h])
          )
            unless switchyard_store_disk_full > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} is filling up.
          description: Complete or purge tasks, or enlarge the disk, before adds are refused.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#disk-filling

      - alert: SwitchyardDiskFull
        expr: switchyard_store_disk_full > 0
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is full.
          description: Adds are refused unless other members with room take over. See "The disk is full" in docs/recovery.md.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#disk-full

      - alert: SwitchyardDiskStalled
        expr: switchyard_store_disk_waiting_seconds > 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A write on {{ $labels.instance }} has been waiting for the disk for {{ $value | humanizeDuration }}.
          description: Check the disk. The node acknowledges nothing that it has not written.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#disk-stalled

      - alert: SwitchyardSnapshotsFailing
        expr: increase(switchyard_store_snapshot_failures_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} could not take a snapshot.'
          description: Its log grows until it can.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#snapshots-fail

      - alert: SwitchyardMembersDiffer
        expr: switchyard_store_rows_differ > 0
        labels: {severity: critical}
        annotations:
          summary: The members of the replica set of {{ $labels.instance }} have different rows.
          description: See "Members that differ" in docs/recovery.md.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#members-differ

      - alert: SwitchyardMemberHoldsForgottenData
        expr: switchyard_store_member_holds_forgotten > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has committed tasks that the other members lack.'
          description: Keep its data directory. See "Data that nobody may use" in docs/recovery.md.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#forgotten-data

      # The series begins with the first panic, and increase does not see the value with which a series begins.
      - alert: SwitchyardPartitionPanicked
        expr: |
          increase(switchyard_matching_partition_panics_total[15m]) > 0
          or (
            last_over_time(switchyard_matching_partition_panics_total[15m])
              unless last_over_time(switchyard_matching_partition_panics_total[15m])
                == last_over_time(switchyard_matching_partition_panics_total[30m] offset 15m)
          )
        labels: {severity: critical}
        annotations:
          summary: A partition of {{ $labels.namespace }}/{{ $labels.queue }} has hit a bug on {{ $labels.instance }}.
          description: Run `switchyard queue repair`, and report the bug with the node's log.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#partition-panicked

      - alert: SwitchyardOutboxStuck
        expr: switchyard_matching_outbox_stuck > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Partitions on {{ $labels.instance }} cannot pass tasks or messages on.
          description: The log names the destinations. A dead-letter queue may be missing or full.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#outbox-stuck

      - alert: SwitchyardClockWrong
        expr: abs(switchyard_cluster_clock_ahead_seconds) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the cluster's by {{ $value | humanizeDuration }}.
          description: Delayed tasks and schedules start at the wrong time.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#clock-wrong

      - alert: SwitchyardClocksDisagree
        expr: max by (job) (switchyard_cluster_clock_disagreement) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No majority of the nodes of {{ $labels.job }} agrees on the time.
          description: Nodes cannot tell whose clock is wrong, so delayed tasks and schedules may start at the wrong time.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#clocks-disagree

      - alert: SwitchyardHistoryEvicted
        expr: sum by (job) (increase(switchyard_matching_history_evicted_bytes_total[4m])) > 0
        labels: {severity: warning}
        annotations:
          summary: History of {{ $labels.job }} was removed early, because disks are low on space.
          description: The log names the queues. Enlarge the disks, or keep less.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#history-evicted

      - alert: SwitchyardFilesHigh
        expr: process_open_fds / process_max_fds > 0.85 and on (job, instance) switchyard_node_ready
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.'
          description: Raise the limit, and restart it.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#files-high

      - alert: SwitchyardMemoryHigh
        expr: process_resident_memory_bytes / (switchyard_node_memory_limit_bytes > 0) > 0.85
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory.'
          description: Give it more, or lower the sizes in its settings.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#memory-high

      - alert: SwitchyardSpreadDiffers
        expr: switchyard_cluster_spread_differs > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} places partitions differently than other nodes.'
          description: Set the same matching.spread on all nodes.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#spread-differs

      # Certificates that are renewed at least daily, as short-lived ones are, raise no alert.
      - alert: SwitchyardCertificateExpiring
        expr: |
          switchyard_certificate_expiry_timestamp_seconds - time() < 14 * 86400
            and changes(switchyard_certificate_expiry_timestamp_seconds[1d]) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The certificate in {{ $labels.setting }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: Open connections outlive it, so the failure may show only at the next restart.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#certificate-expiring

      # Nodes leave out the credentials that have been replaced, are not used, or last for at most a day.
      - alert: SwitchyardCredentialExpiring
        expr: max by (job, kind, name, id) (switchyard_credential_expiring) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} ({{ $labels.id }}) of {{ $labels.job }} expires soon.
          description: '`switchyard doctor` says when. Replace it, or its programs will be refused.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#credential-expiring

      - alert: SwitchyardCredentialExpired
        expr: max by (job, kind, name, id) (switchyard_credential_expired) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} ({{ $labels.id }}) of {{ $labels.job }} has expired while it was in use.
          description: Replace it, and start the workers that have given up.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#credential-expired

      - alert: SwitchyardRequestsRefused
        expr: |
          sum by (job) (rate(switchyard_credential_refusals_total[2m]))
            / (sum by (job) (rate(switchyard_credential_refusals_total[2m])) + sum by (job) (rate(switchyard_frontend_requests_total[2m]))) > 0.05
          and sum by (job) (irate(switchyard_credential_refusals_total[2m])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} refuses the credentials of {{ $value | humanizePercentage }} of its requests.'
          description: A key or token has expired, or was revoked while it was in use.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#requests-refused

      - alert: SwitchyardWebhookFailing
        expr: max by (job, receiver) (switchyard_alerts_receiver_failing) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} cannot send its own alerts to {{ $labels.receiver }}.'
          description: '`switchyard alerts test` shows the error.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#webhook-failing

  - name: switchyard-postgres
    rules:
      - alert: SwitchyardPostgresLostCommits
        expr: switchyard_postgres_lost_commits > 0
        labels: {severity: critical}
        annotations:
          summary: The database of {{ $labels.instance }} lacks acknowledged commits, so no node uses it.
          description: Keep the data of the old primary. See "Lost commits" in docs/postgres.md.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#lost-commits

      - alert: SwitchyardPostgresUnsafe
        expr: switchyard_postgres_unsafe > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A durability setting was turned off in the database of {{ $labels.instance }}.
          description: A crash or a failover may lose tasks. `switchyard shard info` names the setting.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#unsafe-database

      - alert: SwitchyardPostgresConnectFailing
        expr: switchyard_postgres_connect_failing > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} cannot open new connections to PostgreSQL.
          description: It stops working when its open ones end. `switchyard shard info` has the error.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#connect-failing

      - alert: SwitchyardPostgresHorizonPinned
        expr: switchyard_postgres_horizon_pinned_seconds > 600
        labels: {severity: warning}
        annotations:
          summary: A transaction has kept the database of {{ $labels.instance }} from reusing space for {{ $value | humanizeDuration }}.
          description: The tables grow until it ends. `switchyard shard info` names it.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#horizon-pinned

  - name: switchyard-backups
    rules:
      # This leaves a nightly backup two hours to vary. The newest value counts, since a node may not know it yet.
      - alert: SwitchyardBackupOld
        expr: time() - (max by (job) (switchyard_backup_last_success_timestamp_seconds) != 0) > 26 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old.
          description: The job that makes backups has failed, or has not run.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#backup-old

      - alert: SwitchyardRestoreUnfinished
        expr: max by (job) (switchyard_restore_history_missing) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A restore of {{ $labels.job }} has not brought back the payloads of all kept tasks.
          description: If `switchyard restore` is not running, run it again.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#restore-unfinished

      # 0 stands for never. Remove this rule if yours needs no backups.
      - alert: SwitchyardNoBackup
        expr: max by (job) (switchyard_backup_last_success_timestamp_seconds) == 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has never been backed up.'
          description: Replicas do not protect against a mistake or the loss of all machines.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#no-backup

  - name: switchyard-push
    rules:
      # Only a task can show that a URL works again, so an idle worker does not count.
      - alert: SwitchyardPushURLFailing
        expr: |
          max by (job, url) (switchyard_push_url_up) == 0
            and on (job) (rate(switchyard_push_requests_total[3m]) > 0 or rate(switchyard_push_deferred_total[3m]) > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.url }} fails for task after task of {{ $labels.job }}.'
          description: The log of a push worker has the response.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#push-url-failing

  # The relays of each database are expected to be a job of their own. They all report the same rows.
  - name: switchyard-relays
    rules:
      - alert: SwitchyardRelayBehind
        expr: max by (job) (switchyard_outbox_oldest_row_age_seconds) > 60
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: A committed task has waited in the outbox of {{ $labels.job }} for {{ $value | humanizeDuration }}.
          description: '`switchyard outbox status` names its queue, and the log of a relay says why.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#relay-behind

      # The range bridges a restart of the relay.
      - alert: SwitchyardRelayRejectedRows
        expr: max by (job) (last_over_time(switchyard_outbox_rejected_rows[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Committed tasks in the outbox of {{ $labels.job }} were rejected, and will not run.
          description: '`switchyard outbox status` has the reasons. Retry or discard the rows.'
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#rejected-rows

      # Such a relay reports no rows, so the rules above may be blind.
      - alert: SwitchyardRelayCannotRead
        expr: switchyard_outbox_database_up == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Relay {{ $labels.instance }} cannot read the outbox of {{ $labels.job }}.
          description: Its log has the error of the database.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#relay-cannot-read

      - alert: SwitchyardRelayNotWorking
        expr: switchyard_outbox_working == 0 and switchyard_outbox_database_up == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Relay {{ $labels.instance }} takes no rows from the outbox of {{ $labels.job }}.
          description: It cannot use its server, or the outbox feeds another. `switchyard outbox status` says which.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#relay-not-working

      # Pods that are gone leave no target, so a job is also remembered for a day.
      - alert: SwitchyardNoRelay
        expr: |
          count by (job) (up{job=~".*outbox-relay.*"} or last_over_time(switchyard_outbox_database_up[1d]))
            unless on (job) switchyard_outbox_database_up
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: No relay of {{ $labels.job }} answers.
          description: Committed tasks stay in the outbox until one runs.
          runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#no-relay
