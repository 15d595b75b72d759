# docker build -t patroni:17 examples/postgres
FROM debian:trixie-slim
# A fixed user ID, for runAsNonRoot and fsGroup. Patroni creates the database itself, so the package's is dropped.
RUN groupadd --gid 999 postgres \
 && useradd --uid 999 --gid 999 --home-dir /var/lib/postgresql postgres \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends postgresql-17 patroni python3-etcd \
 && pg_dropcluster 17 main \
 && rm -rf /var/lib/apt/lists/*
ENV PATH=/usr/lib/postgresql/17/bin:$PATH LANG=C.UTF-8 PATRONICTL_CONFIG_FILE=/etc/patroni/patroni.yaml
USER 999:999
CMD ["patroni", "/etc/patroni/patroni.yaml"]
