# A Prometheus for one node on the same machine: prometheus --config.file deploy/prometheus/prometheus.yaml
global:
  scrape_interval: 15s
  evaluation_interval: 1m

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: switchyard
    # Kubernetes' service discovery usually adds a label "namespace", which would displace Switchyard's.
    honor_labels: true
    static_configs:
      - targets: ["127.0.0.1:7480"] # all nodes of the cluster
    # With access control, Prometheus needs a key with the right "operate":
    # authorization: {credentials_file: /etc/prometheus/switchyard.key}

  # The relays of each database are a job of their own, with outbox-relay in its name:
  # - job_name: outbox-relay-shop
  #   static_configs:
  #     - targets: ["127.0.0.1:7489"]

  # So are the push workers of each application, with push-worker in its name:
  # - job_name: push-worker-mail
  #   static_configs:
  #     - targets: ["127.0.0.1:7490"]
