# The configuration of both nodes in test_patroni.py. Names, addresses and paths come from PATRONI_* variables.
scope: orders
etcd3:
  username: patroni
bootstrap:
  # Patroni's smallest TTL.
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 8}
  initdb: [no-sync]
postgresql:
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  basebackup: {checkpoint: fast}
  pg_hba:
    - host all all 127.0.0.0/8 trust
    - host replication all 127.0.0.0/8 trust
  parameters:
    unix_socket_directories: ""
    # A killed server would leave its files in /dev/shm.
    dynamic_shared_memory_type: mmap
watchdog:
  mode: "off"
