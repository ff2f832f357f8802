# What Prometheus needs to watch a cluster, its machines and its backups. The rules and the dashboard go by the names of these jobs.
rule_files: [alerts.yaml]

scrape_configs:
  # The members' --listen-metrics-urls. Give each cluster a label of its own where there are several.
  - job_name: quorate
    static_configs:
      - targets: ["10.0.0.1:2381", "10.0.0.2:2381", "10.0.0.3:2381"]
        labels: {cluster: prod}

  # The --metrics-address of every quorate-backup-agent, standbys included.
  - job_name: quorate-backup
    static_configs:
      - targets: ["10.0.0.1:9379", "10.0.0.2:9379", "10.0.0.3:9379"]
        labels: {cluster: prod}

  # prometheus-node-exporter on the members' machines: members do not know how full their disk is.
  - job_name: quorate-machines
    static_configs:
      - targets: ["10.0.0.1:9100", "10.0.0.2:9100", "10.0.0.3:9100"]
        labels: {cluster: prod}
