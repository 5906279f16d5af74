# Run with: promtool test rules alerts_test.yaml
# Most tests ask which alerts fire at all, so they also fail if a wrong one does.
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  # It begins at 11:50. One node counts the tasks, and another one has the partition.
  - name: workers died at noon
    interval: 15s
    input_series:
      - {series: 'switchyard_matching_tasks_total{job="switchyard",instance="n2",namespace="shop",queue="mails",event="dispatched"}', values: 0+30x40 1200x40}
      - {series: 'switchyard_matching_waiting_polls{job="switchyard",instance="n2",namespace="shop",queue="mails"}', values: 4x40 0x40}
      # The last leases expire after 30 seconds, and the next count sees that.
      - {series: 'switchyard_matching_tasks{job="switchyard",instance="n1",namespace="shop",queue="mails",state="leased"}', values: 8x44 stale}
      - {series: 'switchyard_matching_backlog_age_seconds{job="switchyard",instance="n1",namespace="shop",queue="mails"}', values: 0x40 15+15x40}
    alert_rule_test:
      - {eval_time: 14m, alertname: SwitchyardNoWorkers} # 12:04
      - eval_time: 15m # 12:05
        alertname: SwitchyardNoWorkers
        exp_alerts:
          - exp_labels: {severity: critical, job: switchyard, namespace: shop, queue: mails}
            exp_annotations:
              summary: Tasks wait in shop/mails, and no worker takes any.
              description: See whether its workers run and reach the server. `switchyard queue describe` lists those that polled lately.
              runbook_url: https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#no-workers

  - name: workers with long leases died at noon, all of them or some
    interval: 15s
    input_series:
      - {series: 'switchyard_matching_tasks_total{queue="all",event="dispatched"}', values: 0+30x40 1200x60}
      - {series: 'switchyard_matching_tasks{queue="all",state="leased"}', values: 8x100}
      - {series: 'switchyard_matching_silent_tasks{queue="all"}', values: _x43 8x57}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="all"}', values: 0x40 15+15x60}
      - {series: 'switchyard_matching_tasks{queue="some",state="leased"}', values: 8x100}
      - {series: 'switchyard_matching_silent_tasks{queue="some"}', values: _x43 7x57}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="some"}', values: 0x40 15+15x60}
    promql_expr_test:
      - {expr: &alerts 'count by (alertname, queue) (ALERTS{alertstate="firing"})', eval_time: 14m}
      - expr: *alerts
        eval_time: 15m # 12:05
        exp_samples:
          - {labels: '{alertname="SwitchyardNoWorkers",queue="all"}', value: 1}
      - expr: *alerts
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="SwitchyardNoWorkers",queue="all"}', value: 1}
          - {labels: '{alertname="SwitchyardSilentWorkers",queue="all"}', value: 1}
          - {labels: '{alertname="SwitchyardSilentWorkers",queue="some"}', value: 1}

  - name: workers died at noon with the first task of every key
    interval: 15s
    input_series:
      - {series: 'switchyard_matching_tasks_total{queue="groups",event="dispatched"}', values: 0+30x40 1200x60}
      - {series: 'switchyard_matching_tasks{queue="groups",state="leased"}', values: 3x100}
      - {series: 'switchyard_matching_silent_tasks{queue="groups"}', values: _x43 3x57}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="groups"}', values: 0x100}
      - {series: 'switchyard_matching_key_backlog_age_seconds{queue="groups"}', values: 0x40 15+15x60}
    promql_expr_test:
      - {expr: *alerts, eval_time: 14m}
      - expr: *alerts
        eval_time: 15m # 12:05
        exp_samples:
          - {labels: '{alertname="SwitchyardNoWorkers",queue="groups"}', value: 1}

  - name: an old backlog gets the alert of its cause
    interval: 1m
    input_series:
      - {series: 'switchyard_matching_backlog_age_seconds{queue="paused"}', values: 0+60x30}
      - {series: 'switchyard_matching_queue_paused{queue="paused"}', values: 1x30}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="long-tasks"}', values: 0+60x30}
      - {series: 'switchyard_matching_tasks{queue="long-tasks",state="leased"}', values: 2x30}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="short-tasks"}', values: 0+60x30}
      - {series: 'switchyard_matching_tasks_total{queue="short-tasks",event="dispatched"}', values: 0+100x30}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="limited"}', values: 0+60x30}
      - {series: 'switchyard_matching_waiting_polls{queue="limited"}', values: 3x30}
      - {series: 'switchyard_matching_rate_limited_seconds_total{queue="limited"}', values: 0+58x30}
    promql_expr_test:
      - {expr: &firing 'count by (alertname, queue) (ALERTS{alertstate="firing"})', eval_time: 20m}
      - expr: *firing
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="SwitchyardBacklogOld",queue="long-tasks"}', value: 1}
          - {labels: '{alertname="SwitchyardBacklogOld",queue="short-tasks"}', value: 1}
          - {labels: '{alertname="SwitchyardRateLimitTooLow",queue="limited"}', value: 1}

  - name: a backlog behind a key fires, although hardly a task is ready
    interval: 1m
    input_series:
      - {series: 'switchyard_matching_key_backlog_age_seconds{queue="hot-key"}', values: 0+60x30}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="hot-key"}', values: 0x17 1080 0x11}
      - {series: 'switchyard_matching_key_backlog_age_seconds{queue="keeps-up"}', values: 120x30}
      - {series: 'switchyard_matching_key_backlog_age_seconds{queue="paused"}', values: 0+60x30}
      - {series: 'switchyard_matching_queue_paused{queue="paused"}', values: 1x30}
      - {series: 'switchyard_matching_key_backlog_age_seconds{queue="few-workers"}', values: 0+60x30}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="few-workers"}', values: 0+60x30}
      - {series: 'switchyard_matching_tasks{queue="few-workers",state="leased"}', values: 2x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m}
      - expr: *firing
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="SwitchyardKeyBacklogOld",queue="hot-key"}', value: 1}
          - {labels: '{alertname="SwitchyardBacklogOld",queue="few-workers"}', value: 1}

  - name: many failures count, and few do not
    interval: 1m
    input_series:
      - {series: 'switchyard_matching_tasks_total{queue="broken",event="failed"}', values: 0+10x20}
      - {series: 'switchyard_matching_tasks_total{queue="broken",event="completed"}', values: 0+10x20}
      - {series: 'switchyard_matching_tasks_total{queue="crashing",event="lease_expired"}', values: 0+5x20}
      - {series: 'switchyard_matching_tasks_total{queue="large",event="failed"}', values: 0+10x20}
      - {series: 'switchyard_matching_tasks_total{queue="large",event="completed"}', values: 0+1000x20}
      - {series: 'switchyard_matching_tasks_total{queue="quiet",event="failed"}', values: 0x6 1x13}
      - {series: 'switchyard_matching_tasks_total{queue="restarted",event="dead"}', values: 7x6 0x13}
      - {series: 'switchyard_matching_tasks_total{queue="dying",event="dead"}', values: 0x6 1x13}
      - {series: 'switchyard_matching_tasks{queue="died-at-once",state="dead"}', values: _x6 1x13}
      - {series: 'switchyard_matching_tasks{queue="died-long-ago",state="dead"}', values: 1x20}
      - {series: 'switchyard_matching_tasks_total{queue="full",event="queue_full"}', values: 0+1x20}
      - {series: 'switchyard_matching_schedule_events_total{queue="nightly",event="missed"}', values: _x6 1x1 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SwitchyardTasksFailing",queue="broken"}', value: 1}
          - {labels: '{alertname="SwitchyardTasksFailing",queue="crashing"}', value: 1}
          - {labels: '{alertname="SwitchyardTasksDied",queue="dying"}', value: 1}
          - {labels: '{alertname="SwitchyardTasksDied",queue="died-at-once"}', value: 1}
          - {labels: '{alertname="SwitchyardQueueFull",queue="full"}', value: 1}
          - {labels: '{alertname="SwitchyardScheduleMissed",queue="nightly"}', value: 1}

  - name: expired tasks are reported for a while, also if the series begins with them
    interval: 1m
    input_series:
      - {series: 'switchyard_matching_tasks_total{queue="slow",event="expired"}', values: 0x5 80x40}
      - {series: 'switchyard_matching_tasks_total{queue="at-once",event="expired"}', values: _x5 80x1 stale}
      - {series: 'switchyard_matching_tasks_total{queue="fine",event="expired"}', values: 0x45}
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="SwitchyardTasksExpired",queue="slow"}', value: 1}
          - {labels: '{alertname="SwitchyardTasksExpired",queue="at-once"}', value: 1}
      - {expr: *firing, eval_time: 30m}

  - name: a dead letter is a death in its source, and no outage of the queue that keeps it
    interval: 1m
    input_series:
      - {series: 'switchyard_matching_tasks_total{queue="source",event="dead"}', values: _x5 1x1 stale _x24 1x20}
      - {series: 'switchyard_matching_backlog_age_seconds{queue="letters"}', values: _x5 0+60x45}
      - {series: 'switchyard_matching_queue_dead_letters{queue="letters"}', values: _x5 1x45}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="SwitchyardTasksDied",queue="source"}', value: 1}]}
      - {expr: *firing, eval_time: 28m}
      - {expr: *firing, eval_time: 40m} # The series is back, with the same death.

  - name: a count that is old or missing is noticed
    interval: 1m
    input_series:
      - {series: 'switchyard_matching_loaded_partitions{job="fine"}', values: 0x20}
      - {series: 'switchyard_matching_tasks_counted_timestamp_seconds{job="fine"}', values: 0+60x20}
      - {series: 'switchyard_matching_loaded_partitions{job="old"}', values: 0x20}
      - {series: 'switchyard_matching_tasks_counted_timestamp_seconds{job="old"}', values: 0x20}
      - {series: 'switchyard_matching_loaded_partitions{job="missing"}', values: 0x20}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SwitchyardTasksNotCounted",job="old"}', value: 1}
          - {labels: '{alertname="SwitchyardTasksNotCounted",job="missing"}', value: 1}

  - name: the first panic fires, and not for ever
    interval: 1m
    input_series:
      - {series: 'switchyard_matching_partition_panics_total{queue="q"}', values: _x5 1x1 stale _x15 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="SwitchyardPartitionPanicked",queue="q"}', value: 1}]}
      - {expr: *firing, eval_time: 25m}

  - name: a node is healthy for ten minutes, and then has every trouble
    interval: 1m
    input_series:
      - {series: 'up{job="switchyard"}', values: 1x10 0x10}
      - {series: 'up{job="something-else"}', values: 0x20}
      - {series: 'switchyard_frontend_requests_total{code="OK"}', values: 0+100x20}
      - {series: 'switchyard_frontend_requests_total{code="InvalidArgument"}', values: 0+100x20}
      - {series: 'switchyard_frontend_requests_total{code="Unavailable"}', values: 0x10 100+100x10}
      - {series: switchyard_store_disk_full, values: 0x10 1x10}
      - {series: switchyard_store_disk_waiting_seconds, values: 0x10 60+60x10}
      - {series: switchyard_store_snapshot_failures_total, values: 0x10 1x10}
      - {series: switchyard_store_rows_differ, values: 0x10 1x10}
      - {series: switchyard_store_member_holds_forgotten, values: 0x10 1x10}
      - {series: switchyard_matching_outbox_stuck, values: 0x10 1x10}
      - {series: switchyard_cluster_clock_ahead_seconds, values: 0.1x10 -3x10}
      - {series: switchyard_cluster_spread_differs, values: 0x10 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SwitchyardNodeDown"}', value: 1}
          - {labels: '{alertname="SwitchyardRequestsFailing"}', value: 1}
          - {labels: '{alertname="SwitchyardDiskFull"}', value: 1}
          - {labels: '{alertname="SwitchyardDiskStalled"}', value: 1}
          - {labels: '{alertname="SwitchyardSnapshotsFailing"}', value: 1}
          - {labels: '{alertname="SwitchyardMembersDiffer"}', value: 1}
          - {labels: '{alertname="SwitchyardMemberHoldsForgottenData"}', value: 1}
          - {labels: '{alertname="SwitchyardOutboxStuck"}', value: 1}
          - {labels: '{alertname="SwitchyardClockWrong"}', value: 1}
          - {labels: '{alertname="SwitchyardSpreadDiffers"}', value: 1}

  # Tests begin at time 0, so -90000 is 25 hours before.
  - name: nightly backups, ones that have stopped, and none at all
    interval: 5m
    input_series:
      - {series: 'switchyard_backup_last_success_timestamp_seconds{job="nightly",instance="n1"}', values: -90000x9 3000x20}
      - {series: 'switchyard_backup_last_success_timestamp_seconds{job="nightly",instance="just-started"}', values: _x11 0x18}
      - {series: 'switchyard_backup_last_success_timestamp_seconds{job="stopped"}', values: -90000x30}
      - {series: 'switchyard_backup_last_success_timestamp_seconds{job="never"}', values: 0x30}
    promql_expr_test:
      - {expr: &jobs 'count by (alertname, job) (ALERTS{alertstate="firing"})', eval_time: 65m}
      - {expr: *jobs, eval_time: 75m, exp_samples: [{labels: '{alertname="SwitchyardBackupOld",job="stopped"}', value: 1}]}
      - expr: *jobs
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="SwitchyardBackupOld",job="stopped"}', value: 1}
          - {labels: '{alertname="SwitchyardNoBackup",job="never"}', value: 1}

  - name: a restore that ends, and one that was interrupted
    interval: 5m
    input_series:
      - {series: 'switchyard_restore_history_missing{job="ends"}', values: 1x3 0x10}
      - {series: 'switchyard_restore_history_missing{job="interrupted"}', values: 1x14}
    promql_expr_test:
      - {expr: *jobs, eval_time: 25m}
      - {expr: *jobs, eval_time: 35m, exp_samples: [{labels: '{alertname="SwitchyardRestoreUnfinished",job="interrupted"}', value: 1}]}

  - name: a certificate that nobody renews, and one that lasts only hours
    interval: 5m
    input_series:
      - {series: 'switchyard_certificate_expiry_timestamp_seconds{job="forgotten"}', values: 1213200x30} # 14 days and an hour
      - {series: 'switchyard_certificate_expiry_timestamp_seconds{job="renewed"}', values: 7200x5 9000x5 10800x20}
    promql_expr_test:
      - {expr: *jobs, eval_time: 115m}
      - {expr: *jobs, eval_time: 125m, exp_samples: [{labels: '{alertname="SwitchyardCertificateExpiring",job="forgotten"}', value: 1}]}

  - name: a failover of PostgreSQL that lost commits, and transactions of five minutes and of an hour
    interval: 1m
    input_series:
      - {series: 'switchyard_postgres_lost_commits{job="failover"}', values: 0x14 1x5}
      - {series: 'switchyard_postgres_horizon_pinned_seconds{job="short"}', values: 0+60x5 0+60x5 0+60x5}
      - {series: 'switchyard_postgres_horizon_pinned_seconds{job="long"}', values: 0+60x60}
    promql_expr_test:
      - {expr: *jobs, eval_time: 10m}
      - expr: *jobs
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="SwitchyardPostgresLostCommits",job="failover"}', value: 1}
          - {labels: '{alertname="SwitchyardPostgresHorizonPinned",job="long"}', value: 1}

  - name: fsync is turned off, and a password is changed with and without its file
    interval: 1m
    input_series:
      - {series: 'switchyard_postgres_unsafe{job="fsync"}', values: 0 1x5}
      - {series: 'switchyard_postgres_connect_failing{job="rotated"}', values: 0x3 1 0}
      - {series: 'switchyard_postgres_connect_failing{job="forgotten"}', values: 0 1x5}
    promql_expr_test:
      - expr: *jobs
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="SwitchyardPostgresUnsafe",job="fsync"}', value: 1}
          - {labels: '{alertname="SwitchyardPostgresConnectFailing",job="forgotten"}', value: 1}

  - name: a kind has no worker, for good or during a deployment
    interval: 15s
    input_series:
      # Another node takes over the count, after a gap.
      - {series: 'switchyard_matching_unhandled_tasks{instance="n1",queue="misspelt"}', values: 3x11 stale}
      - {series: 'switchyard_matching_unhandled_tasks{instance="n2",queue="misspelt"}', values: _x14 3x20 stale}
      - {series: 'switchyard_matching_unhandled_tasks{instance="n1",queue="deployed"}', values: 50x11 stale}
    promql_expr_test:
      - {expr: *alerts, eval_time: 4m}
      - expr: *alerts
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SwitchyardUnhandledKind",queue="misspelt"}', value: 1}
      - {expr: *alerts, eval_time: 10m}

  - name: an outbox is behind, has rejected rows or cannot be read
    interval: 1m
    input_series:
      - {series: 'switchyard_outbox_oldest_row_age_seconds{job="behind",instance="r1"}', values: 30+60x6 0x9}
      - {series: 'switchyard_outbox_oldest_row_age_seconds{job="behind",instance="r2"}', values: 35+60x6 0x9}
      - {series: 'switchyard_outbox_oldest_row_age_seconds{job="burst"}', values: 0 0 0 30 90 150 0x9}
      - {series: 'switchyard_outbox_rejected_rows{job="burst"}', values: 0x15}
      - {series: 'switchyard_outbox_rejected_rows{job="rejected"}', values: 0 2 2 2 2 stale 2 0x9}
      - {series: 'switchyard_outbox_database_up{job="password"}', values: 1 0x5 1x9}
      - {series: 'switchyard_outbox_database_up{job="failover"}', values: 1x3 0 0 1x9}
      - {series: 'switchyard_outbox_working{job="password"}', values: 1 0x5 1x9}
      - {series: 'switchyard_outbox_database_up{job="other-server"}', values: 1x15}
      - {series: 'switchyard_outbox_working{job="other-server"}', values: 1 0x5 1x9}
    promql_expr_test:
      - expr: *jobs
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="SwitchyardRelayBehind",job="behind"}', value: 1}
          - {labels: '{alertname="SwitchyardRelayRejectedRows",job="rejected"}', value: 1}
          - {labels: '{alertname="SwitchyardRelayCannotRead",job="password"}', value: 1}
          - {labels: '{alertname="SwitchyardRelayNotWorking",job="other-server"}', value: 1}
      - {expr: *jobs, eval_time: 8m}

  - name: relays are missing, and are not taken for nodes
    interval: 1m
    input_series:
      - {series: 'up{job="switchyard",instance="n1"}', values: 1x20}
      - {series: 'up{job="switchyard-outbox-relay-never-started",instance="r1"}', values: 0x20}
      - {series: 'up{job="switchyard-misnamed",instance="r1"}', values: 1 0x20}
      - {series: 'switchyard_outbox_database_up{job="switchyard-misnamed",instance="r1"}', values: 1 stale}
      - {series: 'switchyard_outbox_database_up{job="outbox-relay-no-pods",instance="r1"}', values: 1 stale}
      - {series: 'up{job="outbox-relay-one-left",instance="r1"}', values: 0x20}
      - {series: 'up{job="outbox-relay-one-left",instance="r2"}', values: 1x20}
      - {series: 'switchyard_outbox_database_up{job="outbox-relay-one-left",instance="r2"}', values: 1x20}
    promql_expr_test:
      - {expr: *jobs, eval_time: 2m}
      - expr: *jobs
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SwitchyardNoRelay",job="switchyard-outbox-relay-never-started"}', value: 1}
          - {labels: '{alertname="SwitchyardNoRelay",job="switchyard-misnamed"}', value: 1}
          - {labels: '{alertname="SwitchyardNoRelay",job="outbox-relay-no-pods"}', value: 1}

  - name: a URL fails for long, and push workers are not taken for nodes
    interval: 1m
    input_series:
      - {series: 'up{job="switchyard",instance="n1"}', values: 1x20}
      - {series: 'up{job="switchyard-push-worker",instance="p1"}', values: 0x20}
      - {series: 'switchyard_push_url_up{job="down",url="a"}', values: 0x20}
      - {series: 'switchyard_push_deferred_total{job="down"}', values: 0+9x20}
      - {series: 'switchyard_push_url_up{job="one-of-two",url="a"}', values: 0x20}
      - {series: 'switchyard_push_requests_total{job="one-of-two",url="b"}', values: 0+9x20}
      - {series: 'switchyard_push_url_up{job="deploy",url="a"}', values: 1x7 0x3 1x9}
      - {series: 'switchyard_push_deferred_total{job="deploy"}', values: 0+9x20}
      - {series: 'switchyard_push_url_up{job="idle",url="a"}', values: 0x20}
      - {series: 'switchyard_push_requests_total{job="idle",url="a"}', values: 5x20}
    promql_expr_test:
      - expr: *jobs
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SwitchyardPushURLFailing",job="down"}', value: 1}
          - {labels: '{alertname="SwitchyardPushURLFailing",job="one-of-two"}', value: 1}

  - name: masters change often, syncs are slow, or a member stays without a vote
    interval: 1m
    input_series:
      - {series: 'switchyard_cluster_failovers_total{job="flapping",instance="n1",replica_set="s1"}', values: 0x15 1+1x2 3x40}
      - {series: 'switchyard_cluster_failovers_total{job="flapping",instance="n2",replica_set="s1"}', values: 0x16 1 2x40}
      - {series: 'switchyard_cluster_failovers_total{job="two-sets",replica_set="s1"}', values: 0x15 1+1x2 3x40}
      - {series: 'switchyard_cluster_failovers_total{job="two-sets",replica_set="s2"}', values: 0x16 1 2x40}
      - {series: 'switchyard_cluster_failovers_total{job="earlier",replica_set="s1"}', values: 0+1x9 9x40}
      - {series: 'switchyard_store_voteless{job="joined"}', values: 0x10 1x10 0x40}
      - {series: 'switchyard_store_voteless{job="stuck"}', values: 1x25 0x40}
      - {series: 'switchyard_store_log_sync_seconds_sum{job="slow"}', values: 0+60x25 1500x40}
      - {series: 'switchyard_store_log_sync_seconds_count{job="slow"}', values: 0+100x25 2500x40}
      - {series: 'switchyard_store_log_sync_seconds_sum{job="busy"}', values: 0+60x60}
      - {series: 'switchyard_store_log_sync_seconds_count{job="busy"}', values: 0+30000x60}
    promql_expr_test:
      - expr: *jobs
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SwitchyardFrequentElections",job="flapping"}', value: 1}
          - {labels: '{alertname="SwitchyardMemberWithoutVote",job="stuck"}', value: 1}
          - {labels: '{alertname="SwitchyardSlowSyncs",job="slow"}', value: 1}
      - {expr: *jobs, eval_time: 50m}

  - name: a disk is reported before it refuses adds
    interval: 1m
    input_series:
      - {series: 'switchyard_store_disk_low{job="low"}', values: 0x60 1x10}
      - {series: 'switchyard_store_disk_low{job="full"}', values: 0x60 1x10}
      - {series: 'switchyard_store_disk_full{job="full"}', values: 0x60 1x10}
      - {series: 'switchyard_store_disk_left_bytes{job="shrinking"}', values: 2000-10x70}
      - {series: 'switchyard_store_disk_left_bytes{job="ample"}', values: 20000-10x70}
      - {series: 'switchyard_store_disk_left_bytes{job="freed"}', values: 2000x54 10x11 2000x4}
    promql_expr_test:
      - {expr: *jobs, eval_time: 10m}
      - expr: *jobs
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="SwitchyardDiskFilling",job="low"}', value: 1}
          - {labels: '{alertname="SwitchyardDiskFilling",job="shrinking"}', value: 1}
          - {labels: '{alertname="SwitchyardDiskFull",job="full"}', value: 1}

  - name: faults of nodes last from minute 5 to minute 10
    interval: 15s
    input_series:
      - {series: 'switchyard_node_ready{job="unready"}', values: 1x19 0x19 1x30}
      # The master changes meanwhile.
      - {series: 'switchyard_store_member_silent_seconds{job="silent",instance="n1",member="n3"}', values: 0x19 5+15x7 stale}
      - {series: 'switchyard_store_member_silent_seconds{job="silent",instance="n2",member="n3"}', values: _x28 1+15x11 0x30}
      - {series: 'switchyard_cluster_broken_links{job="deaf"}', values: 0x19 2x19 0x30}
      - {series: 'switchyard_cluster_master_reachable{job="headless",instance="n1",replica_set="s1"}', values: 1x70}
      - {series: 'switchyard_cluster_master_reachable{job="headless",instance="n2",replica_set="s1"}', values: 1x19 0x19 1x30}
      - {series: 'switchyard_cluster_master_reachable{job="headless",instance="n3",replica_set="s1"}', values: 1x19 0x19 1x30}
      - {series: 'switchyard_cluster_master_reachable{job="one-cut",instance="n1",replica_set="s1"}', values: 1x70}
      - {series: 'switchyard_cluster_master_reachable{job="one-cut",instance="n2",replica_set="s1"}', values: 1x70}
      - {series: 'switchyard_cluster_master_reachable{job="one-cut",instance="n3",replica_set="s1"}', values: 1x19 0x19 1x30}
      - {series: 'switchyard_cluster_clock_ahead_seconds{job="clock"}', values: 0x19 7200x19 0x30}
      - {series: 'switchyard_cluster_clock_disagreement{job="clock"}', values: 0x19 1x19 0x30}
      - {series: 'switchyard_matching_history_evicted_bytes_total{job="evicted"}', values: 0x22 9x50}
      - {series: 'process_start_time_seconds{job="crashing"}', values: 0x19 1+1x19 20x30}
      - {series: 'switchyard_node_ready{job="crashing"}', values: 1x70}
      - {series: 'process_start_time_seconds{job="another-program"}', values: 0+1x70}
      - {series: 'switchyard_frontend_requests_total{job="failing",code="Unavailable"}', values: 0x19 9+9x19 180x30}
      - {series: 'process_open_fds{job="full"}', values: 10x19 90x19 10x30}
      - {series: 'process_max_fds{job="full"}', values: 100x70}
      - {series: 'process_resident_memory_bytes{job="full"}', values: 10x19 90x19 10x30}
      - {series: 'switchyard_node_memory_limit_bytes{job="full"}', values: 100x70}
      - {series: 'switchyard_node_ready{job="full"}', values: 1x70}
    promql_expr_test:
      - {expr: *jobs, eval_time: 5m}
      - expr: *jobs
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="SwitchyardNodeNotReady",job="unready"}', value: 1}
          - {labels: '{alertname="SwitchyardMemberSilent",job="silent"}', value: 1}
          - {labels: '{alertname="SwitchyardBrokenLink",job="deaf"}', value: 1}
          - {labels: '{alertname="SwitchyardNoMaster",job="headless"}', value: 1}
          - {labels: '{alertname="SwitchyardClockWrong",job="clock"}', value: 1}
          - {labels: '{alertname="SwitchyardClocksDisagree",job="clock"}', value: 1}
          - {labels: '{alertname="SwitchyardHistoryEvicted",job="evicted"}', value: 1}
          - {labels: '{alertname="SwitchyardNodeRestarting",job="crashing"}', value: 1}
          - {labels: '{alertname="SwitchyardRequestsFailing",job="failing"}', value: 1}
          - {labels: '{alertname="SwitchyardFilesHigh",job="full"}', value: 1}
          - {labels: '{alertname="SwitchyardMemoryHigh",job="full"}', value: 1}
      - {expr: *jobs, eval_time: 13m}

  - name: an upgrade, a rollback, an upgrade, a rolling restart and a brief outage fire nothing
    interval: 15s
    input_series:
      - {series: 'up{job="switchyard"}', values: 1x3 0 0 1x5 0 0 1x5 0 0 1x5 0 0 1x40}
      - {series: 'process_start_time_seconds{job="switchyard"}', values: 0x3 stale _ 1x5 stale _ 2x5 stale _ 3x5 stale _ 4x40}
      - {series: 'switchyard_node_ready{job="switchyard"}', values: 1x3 stale _ 0 1x4 stale _x9 0 1x4 stale _ 0 1x40}
      - {series: 'switchyard_store_term{job="switchyard"}', values: 1+1x12 13x60}
      - {series: 'switchyard_cluster_failovers_total{job="switchyard",replica_set="s1"}', values: 1x3 0x70}
      - {series: 'switchyard_store_member_silent_seconds{job="switchyard",member="n1"}', values: 0x3 10 25 0x5 10 25 0x5 10 25 0x5 10 25 0x40}
      - {series: 'switchyard_frontend_requests_total{job="switchyard",code="OK"}', values: 0+1x70}
      - {series: 'switchyard_frontend_requests_total{job="switchyard",code="Unavailable"}', values: 0x7 900+900x5 5400x60}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[15m])', eval_time: 15m}

  - name: credentials run out, and a webhook fails
    interval: 1m
    input_series:
      - {series: 'switchyard_credential_expiring{job="soon",instance="n1",id="a"}', values: 1x9 stale}
      - {series: 'switchyard_credential_expiring{job="soon",instance="n2",id="a"}', values: 1x9 stale}
      - {series: 'switchyard_credential_expired{job="over",id="a"}', values: 1x9 stale}
      - {series: 'switchyard_credential_refusals_total{job="over"}', values: 0+60x9 540x9}
      - {series: 'switchyard_frontend_requests_total{job="over",code="OK"}', values: 7x20}
      - {series: 'switchyard_credential_refusals_total{job="rare"}', values: 0+1x20}
      - {series: 'switchyard_frontend_requests_total{job="rare",code="OK"}', values: 0+100x20}
      - {series: 'switchyard_alerts_receiver_failing{job="unheard"}', values: 1x9 0x9}
    promql_expr_test:
      - expr: *jobs
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="SwitchyardCredentialExpiring",job="soon"}', value: 1}
          - {labels: '{alertname="SwitchyardCredentialExpired",job="over"}', value: 1}
          - {labels: '{alertname="SwitchyardRequestsRefused",job="over"}', value: 1}
          - {labels: '{alertname="SwitchyardWebhookFailing",job="unheard"}', value: 1}
      - {expr: *jobs, eval_time: 11m}

  - name: breakers stop, and a limit is deleted by force
    interval: 1m
    input_series:
      - {series: 'switchyard_matching_limit_stopped{job="outage",namespace="default",limit="provider"}', values: 1x9 0x9}
      - {series: 'switchyard_matching_limit_stopped{job="outage",namespace="default",queue="mail"}', values: 1x9 0x9}
      - {series: 'switchyard_matching_limit_stopped{job="brief",namespace="default",limit="provider"}', values: 1x2 0 1x2 0x12}
      - {series: 'switchyard_matching_limit_missing{job="deleted",namespace="default",limit="provider"}', values: 1x9 stale}
    promql_expr_test:
      - expr: *jobs
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SwitchyardBreakerStopped",job="outage"}', value: 2}
          - {labels: '{alertname="SwitchyardLimitMissing",job="deleted"}', value: 1}
      - {expr: *jobs, eval_time: 12m}
