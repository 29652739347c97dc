# An example for Prometheus: three nodes that run with --http, without TLS.
# 'quorate setup' writes this file for its own clusters.
global:
  scrape_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: quorate
    # If the cluster has a password, Prometheus needs a user with the permission for INFO. Create it with
    #   ACL SETUSER monitor on ">PASSWORD" +info
    # and enable these lines:
    # basic_auth:
    #   username: monitor
    #   password_file: /etc/prometheus/quorate-password
    static_configs:
      - targets: ["10.0.0.1:7379", "10.0.0.2:7379", "10.0.0.3:7379"]
        # With this label, an alert fires if 'quorate backup --follow' has never reached the cluster:
        # labels: { archive: expected }
