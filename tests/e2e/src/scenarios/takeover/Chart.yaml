apiVersion: v2
name: db
description: A StatefulSet with a ConfigMap and two Services, as charts such as that of NATS have them.
version: 1.0.0
