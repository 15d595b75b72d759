# Generated from operator/resources/src/crd by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: raftclusters.outrigger.dev
spec:
  group: outrigger.dev
  names:
    kind: RaftCluster
    plural: raftclusters
    shortNames:
    - rcl
    singular: raftcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Members that vote
      jsonPath: .status.voters
      name: Voters
      type: integer
    - description: Members that are caught up and serve
      jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - description: The current leader
      jsonPath: .status.leader.name
      name: Leader
      type: string
    - description: A summary for display; automation should use conditions
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: The sidecar version that the members run
      jsonPath: .status.version
      name: Version
      type: string
    - description: The leader's term
      jsonPath: .status.leader.term
      name: Term
      priority: 1
      type: integer
    - description: Members that may be lost before writes or the singleton stop
      jsonPath: .status.faultTolerance
      name: Fault-tolerance
      priority: 1
      type: integer
    - description: Members whose application's state machine is up to date
      jsonPath: .status.readyApplications
      name: Apps
      priority: 1
      type: integer
    - description: The pod that runs the program of spec.singleton
      jsonPath: .status.singleton.pod
      name: Singleton
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A consensus cluster that runs as sidecars of your pods.
        properties:
          spec:
            description: 'A replicated, quorum-backed sidecar cluster: its size, its pods and how it heals.'
            properties:
              access:
                description: |-
                  Who can connect to the client port. If absent, only the pod's own containers can. A cluster without containers in `template` must
                  set this or `auth`, with which the scope defaults to Namespace.
                nullable: true
                properties:
                  from:
                    description: The clients to admit, as in an ingress rule of a NetworkPolicy.
                    items:
                      description: A peer, as in a NetworkPolicy.
                      properties:
                        ipBlock:
                          description: Selects IP addresses. It cannot be combined with a selector.
                          nullable: true
                          properties:
                            cidr:
                              description: The range, such as `192.0.2.0/24`.
                              type: string
                            except:
                              description: Ranges within it to exclude.
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: Selects namespaces.
                          nullable: true
                          properties:
                            matchExpressions:
                              description: Requirements that must all be met.
                              items:
                                description: A requirement on a label.
                                properties:
                                  key:
                                    description: The label's key.
                                    type: string
                                  operator:
                                    description: '`In`, `NotIn`, `Exists` or `DoesNotExist`.'
                                    type: string
                                  values:
                                    description: The values for `In` and `NotIn`.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Labels that must all match.
                              type: object
                          type: object
                        podSelector:
                          description: 'Selects pods: in the cluster''s namespace, or in those of `namespaceSelector`.'
                          nullable: true
                          properties:
                            matchExpressions:
                              description: Requirements that must all be met.
                              items:
                                description: A requirement on a label.
                                properties:
                                  key:
                                    description: The label's key.
                                    type: string
                                  operator:
                                    description: '`In`, `NotIn`, `Exists` or `DoesNotExist`.'
                                    type: string
                                  values:
                                    description: The values for `In` and `NotIn`.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Labels that must all match.
                              type: object
                          type: object
                      type: object
                    type: array
                  scope:
                    description: |-
                      Pod: containers of the same pod. Namespace: pods of the namespace, and `from`. Peers: the cluster's own pods, and `from`.
                      Open: everyone, unless other NetworkPolicies restrict it. Defaults to Peers if `from` is set, and otherwise to Namespace.
                    enum:
                    - Pod
                    - Namespace
                    - Peers
                    - Open
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .from
                  message: spec.access.from needs the scope Namespace or Peers
                  reason: FieldValueInvalid
                  rule: '!has(self.from) || self.from.size() == 0 || !has(self.scope) || self.scope in [''Namespace'', ''Peers'']'
              application:
                description: Enables the application's replicated state machine, which the sidecar serves on 127.0.0.1:2382. If absent, that port is closed.
                nullable: true
                properties:
                  limit:
                    default: 16Mi
                    description: |-
                      The size limit of its state, and separately of the commands retained since the last save. The client libraries' own part of the state
                      takes up to 6Mi of it.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a quantity from 8Mi to 256Mi, such as 16Mi
                      reason: FieldValueInvalid
                      rule: '(string(self) != self || isQuantity(self)) && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) + 0.5 > 8388608.0 && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) < 268435456.5'
                  raiseVersionAfter:
                    description: |-
                      How long all replicas must have supported a higher application version before the cluster's version rises; 1h if not set. The
                      application can be rolled back until then. With `never`, only `kubectl outrigger app raise-version` raises it. A change restarts the pods.
                    maxLength: 16
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be never, or a duration from 0s to 720h, such as 1h
                      reason: FieldValueInvalid
                      rule: self == 'never' || (self.matches('^([0-9]{1,6}(s|m|h))+$') && duration(self) <= duration('720h'))
                type: object
              arbiter:
                description: 'Adds a voter that runs only the sidecar, while `replicas` is even. With `arbiter: {}`, two replicas survive the loss of any one pod.'
                nullable: true
                properties:
                  resources:
                    description: Requests and limits. Defaults to `spec.sidecar.resources`. The arbiter needs as much memory as the other sidecars.
                    nullable: true
                    properties:
                      limits:
                        description: CPU and memory limits.
                        nullable: true
                        properties:
                          cpu:
                            description: A quantity, such as `500m`, `0.5` or `2`.
                            nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                          memory:
                            description: A quantity, such as `1Gi`.
                            maxLength: 32
                            nullable: true
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: must be a quantity, such as 512Mi or 1.5Gi
                              reason: FieldValueInvalid
                              rule: '(string(self) != self || isQuantity(self)) && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) + 0.5 > 0.0'
                        type: object
                      requests:
                        description: CPU and memory requests.
                        nullable: true
                        properties:
                          cpu:
                            description: A quantity, such as `500m`, `0.5` or `2`.
                            nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                          memory:
                            description: A quantity, such as `1Gi`.
                            maxLength: 32
                            nullable: true
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: must be a quantity, such as 512Mi or 1.5Gi
                              reason: FieldValueInvalid
                              rule: '(string(self) != self || isQuantity(self)) && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) + 0.5 > 0.0'
                        type: object
                    type: object
                  storageClassName:
                    description: The StorageClass of its volume. Defaults to `spec.storage.storageClassName`. Naming another class replaces the volume.
                    maxLength: 253
                    nullable: true
                    type: string
                  template:
                    description: |-
                      A pod template without containers, for labels, annotations and placement. From `spec.template`, the arbiter inherits only
                      `serviceAccountName`, `imagePullSecrets`, `securityContext`, `priorityClassName`, `dnsPolicy` and `dnsConfig`.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
                x-kubernetes-validations:
                - fieldPath: .resources.limits.memory
                  message: 'spec.arbiter.resources.limits.memory must be at least 128Mi: the sidecar needs that much under load'
                  reason: FieldValueInvalid
                  rule: '!has(self.resources) || !has(self.resources.limits) || !has(self.resources.limits.memory) || !(string(self.resources.limits.memory) != self.resources.limits.memory || isQuantity(self.resources.limits.memory)) || (string(self.resources.limits.memory) == self.resources.limits.memory ? quantity(self.resources.limits.memory).asApproximateFloat() : double(self.resources.limits.memory)) + 0.5 > 134217728.0'
              audit:
                description: Enables the audit log on the sidecars' standard output. A change restarts the pods.
                nullable: true
                properties:
                  writePrefixes:
                    description: Writes to keys with one of these prefixes are logged too, without their values. At most 64, of 1 to 256 characters each.
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: 'must not contain control characters: shorten the prefix'
                      reason: FieldValueInvalid
                      rule: self.all(prefix, !prefix.matches('[[:cntrl:]]'))
                type: object
              auth:
                description: Authentication on the client port. Users are declared as RaftUsers.
                nullable: true
                properties:
                  allowPlaintext:
                    description: If true, authentication does not need the TLS mode Required. Passwords and tokens can then be read on the network.
                    nullable: true
                    type: boolean
                  enabled:
                    default: true
                    description: Set it to false to disable authentication. Only then can `spec.auth` be removed.
                    type: boolean
                  localUser:
                    description: |-
                      The user of requests without credentials to the pod's loopback address. It can read and write all keys, unless a RaftUser
                      has this name. If absent, the pod's own containers need credentials too.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                type: object
              backup:
                description: The destination and schedule of backups. If absent, there are none.
                nullable: true
                properties:
                  continuous:
                    description: Archives every commit, for point-in-time restores. `{}` turns it on.
                    nullable: true
                    properties:
                      windowDays:
                        default: 7
                        description: Any point of at least this many days can be restored.
                        format: int32
                        maximum: 365.0
                        minimum: 1.0
                        type: integer
                    type: object
                  encryption:
                    description: Encrypts new backups and the archive.
                    nullable: true
                    properties:
                      identitySecret:
                        description: A Secret whose key `identity` has private keys. Only the Jobs that restore or verify mount it.
                        maxLength: 253
                        nullable: true
                        type: string
                      recipients:
                        description: Public keys from `age-keygen`. Any one of their private keys decrypts a file.
                        items:
                          maxLength: 2048
                          pattern: ^age1[a-z0-9]{58,}$
                          type: string
                        maxItems: 32
                        minItems: 1
                        type: array
                    required:
                    - recipients
                    type: object
                  keep:
                    default:
                      days: 0
                      last: 14
                    description: Retention of scheduled backups.
                    properties:
                      days:
                        default: 0
                        description: Keep all backups that are at most this many days old.
                        format: int32
                        maximum: 36500.0
                        minimum: 0.0
                        type: integer
                      last:
                        default: 14
                        description: Keep this many of the newest backups.
                        format: int32
                        maximum: 10000.0
                        minimum: 1.0
                        type: integer
                      pruneReplacedClusters:
                        description: |-
                          Also delete the scheduled backups of a cluster ID that a restore or a recovery has replaced, once it has stored nothing for `days`, or
                          else for a week. By default they stay.
                        type: boolean
                    type: object
                  schedule:
                    description: When backups run, in the syntax of a CronJob, such as `0 */6 * * *` or `@daily`. If absent, only a RaftBackup starts one.
                    maxLength: 256
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must have five fields (minute, hour, day of the month, month, day of the week), such as "0 */6 * * *", or be a macro such as @daily; a time zone goes in timeZone
                      reason: FieldValueInvalid
                      rule: self.matches('^\\s*(\\S+(\\s+\\S+){4}|@(yearly|annually|monthly|weekly|daily|midnight|hourly|every +\\S+))\\s*$')
                  serviceAccountName:
                    description: The ServiceAccount of the backup pods, for workload identity instead of an access key. Defaults to the namespace's default.
                    maxLength: 253
                    nullable: true
                    type: string
                  suspend:
                    default: false
                    description: While true, no scheduled backup or verification starts. Continuous backup continues.
                    type: boolean
                  timeZone:
                    description: The time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC.
                    maxLength: 64
                    nullable: true
                    type: string
                  to:
                    description: The backup destination.
                    properties:
                      azure:
                        description: A container of Azure Blob Storage.
                        nullable: true
                        properties:
                          account:
                            description: The storage account.
                            maxLength: 24
                            pattern: ^[a-z0-9]{3,}$
                            type: string
                          allowPlaintext:
                            default: false
                            description: Whether to allow an endpoint without TLS.
                            type: boolean
                          caConfigMap:
                            description: A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
                            maxLength: 253
                            nullable: true
                            type: string
                          container:
                            description: The container. It must exist.
                            maxLength: 63
                            pattern: ^[a-z0-9][a-z0-9-]+[a-z0-9]$
                            type: string
                          credentialsSecret:
                            description: 'The Secret with AZURE_STORAGE_ACCOUNT_KEY. Absent: the workload identity of serviceAccountName.'
                            maxLength: 253
                            nullable: true
                            type: string
                          endpoint:
                            description: The account's URL. Defaults to `https://ACCOUNT.blob.core.windows.net`.
                            maxLength: 512
                            nullable: true
                            type: string
                          prefix:
                            description: The prefix of all object keys, such as `prod`.
                            maxLength: 256
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: must be a relative path, such as prod/clusters, without . or .. segments
                              reason: FieldValueInvalid
                              rule: self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .endpoint
                          message: 'must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted'
                          reason: FieldValueInvalid
                          rule: '!has(self.endpoint) || self.endpoint.startsWith(''https://'') || (self.allowPlaintext && self.endpoint.startsWith(''http://''))'
                      gcs:
                        description: A bucket of Google Cloud Storage.
                        nullable: true
                        properties:
                          allowPlaintext:
                            default: false
                            description: Whether to allow an endpoint without TLS.
                            type: boolean
                          bucket:
                            description: The bucket. It must exist.
                            maxLength: 222
                            pattern: ^[a-z0-9][a-z0-9._-]+[a-z0-9]$
                            type: string
                          caConfigMap:
                            description: A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
                            maxLength: 253
                            nullable: true
                            type: string
                          credentialsSecret:
                            description: 'The Secret with a service account''s JSON key in GOOGLE_SERVICE_ACCOUNT_KEY. Absent: the workload identity of serviceAccountName.'
                            maxLength: 253
                            nullable: true
                            type: string
                          endpoint:
                            description: The server. Defaults to `https://storage.googleapis.com`.
                            maxLength: 512
                            nullable: true
                            type: string
                          prefix:
                            description: The prefix of all object keys, such as `prod`.
                            maxLength: 256
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: must be a relative path, such as prod/clusters, without . or .. segments
                              reason: FieldValueInvalid
                              rule: self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .endpoint
                          message: 'must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted'
                          reason: FieldValueInvalid
                          rule: '!has(self.endpoint) || self.endpoint.startsWith(''https://'') || (self.allowPlaintext && self.endpoint.startsWith(''http://''))'
                      persistentVolumeClaim:
                        description: A PVC in this namespace.
                        nullable: true
                        properties:
                          claimName:
                            description: The PersistentVolumeClaim. The backup Jobs and the archiver mount it.
                            maxLength: 253
                            type: string
                          path:
                            description: A directory on the volume.
                            maxLength: 256
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: must be a relative path, such as prod/clusters, without . or .. segments
                              reason: FieldValueInvalid
                              rule: self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
                        required:
                        - claimName
                        type: object
                      s3:
                        description: A bucket of S3 or an S3-compatible server.
                        nullable: true
                        properties:
                          allowPlaintext:
                            default: false
                            description: Whether to allow an endpoint without TLS.
                            type: boolean
                          bucket:
                            description: The bucket. It must exist.
                            maxLength: 63
                            type: string
                            x-kubernetes-validations:
                            - message: 'must be a bucket''s name: 3 to 63 lower-case letters, digits, dots and hyphens'
                              reason: FieldValueInvalid
                              rule: self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')
                          caConfigMap:
                            description: A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
                            maxLength: 253
                            nullable: true
                            type: string
                          credentialsSecret:
                            description: |-
                              The Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_SESSION_TOKEN if there is one. Absent: the identity of
                              serviceAccountName.
                            maxLength: 253
                            nullable: true
                            type: string
                          endpoint:
                            description: The server, such as `https://s3.eu-central-1.amazonaws.com`.
                            maxLength: 512
                            type: string
                          pathStyle:
                            default: false
                            description: Whether to use path-style instead of virtual-hosted-style URLs, as most servers other than Amazon's require.
                            type: boolean
                          prefix:
                            description: The prefix of all object keys, such as `prod`.
                            maxLength: 256
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: must be a relative path, such as prod/clusters, without . or .. segments
                              reason: FieldValueInvalid
                              rule: self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
                          region:
                            default: us-east-1
                            description: The region that requests are signed for.
                            maxLength: 64
                            type: string
                        required:
                        - bucket
                        - endpoint
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .endpoint
                          message: 'must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted'
                          reason: FieldValueInvalid
                          rule: self.endpoint.startsWith('https://') || (self.allowPlaintext && self.endpoint.startsWith('http://'))
                    type: object
                    x-kubernetes-validations:
                    - message: must have one of s3, azure, gcs and persistentVolumeClaim
                      reason: FieldValueInvalid
                      rule: '[has(self.s3), has(self.persistentVolumeClaim), has(self.azure), has(self.gcs)].exists_one(given, given)'
                  verifySchedule:
                    description: When a Job test-restores the newest backup and the archive, in the syntax and time zone of `schedule`.
                    maxLength: 256
                    nullable: true
                    type: string
                required:
                - to
                type: object
              bootstrap:
                description: The initial data of a new cluster. If absent, it starts empty.
                nullable: true
                properties:
                  restoreFrom:
                    description: The snapshot to restore.
                    properties:
                      backup:
                        description: A RaftBackup of this namespace that is complete.
                        maxLength: 55
                        nullable: true
                        type: string
                      discardClusterIDs:
                        description: Cluster IDs whose data is given up. A restore stalls if the cluster's own backup folder has another ID with newer data from the same source.
                        items:
                          maxLength: 16
                          pattern: ^[0-9a-f]{16}$
                          type: string
                        maxItems: 16
                        type: array
                      from:
                        description: Any snapshot file of etcd, wherever it is stored.
                        nullable: true
                        properties:
                          allowPartial:
                            description: 'With `latest`: if the archive does not reach the point, restore the last reachable one and lose the writes after it.'
                            type: boolean
                          azure:
                            description: A container of Azure Blob Storage.
                            nullable: true
                            properties:
                              account:
                                description: The storage account.
                                maxLength: 24
                                pattern: ^[a-z0-9]{3,}$
                                type: string
                              allowPlaintext:
                                default: false
                                description: Whether to allow an endpoint without TLS.
                                type: boolean
                              caConfigMap:
                                description: A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
                                maxLength: 253
                                nullable: true
                                type: string
                              container:
                                description: The container. It must exist.
                                maxLength: 63
                                pattern: ^[a-z0-9][a-z0-9-]+[a-z0-9]$
                                type: string
                              credentialsSecret:
                                description: 'The Secret with AZURE_STORAGE_ACCOUNT_KEY. Absent: the workload identity of serviceAccountName.'
                                maxLength: 253
                                nullable: true
                                type: string
                              endpoint:
                                description: The account's URL. Defaults to `https://ACCOUNT.blob.core.windows.net`.
                                maxLength: 512
                                nullable: true
                                type: string
                              prefix:
                                description: The prefix of all object keys, such as `prod`.
                                maxLength: 256
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: must be a relative path, such as prod/clusters, without . or .. segments
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
                            required:
                            - account
                            - container
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .endpoint
                              message: 'must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted'
                              reason: FieldValueInvalid
                              rule: '!has(self.endpoint) || self.endpoint.startsWith(''https://'') || (self.allowPlaintext && self.endpoint.startsWith(''http://''))'
                          beforeCommand:
                            description: 'With `latest`: replay the archive up to just before this command of the state machine.'
                            format: int64
                            minimum: 1.0
                            nullable: true
                            type: integer
                          gcs:
                            description: A bucket of Google Cloud Storage.
                            nullable: true
                            properties:
                              allowPlaintext:
                                default: false
                                description: Whether to allow an endpoint without TLS.
                                type: boolean
                              bucket:
                                description: The bucket. It must exist.
                                maxLength: 222
                                pattern: ^[a-z0-9][a-z0-9._-]+[a-z0-9]$
                                type: string
                              caConfigMap:
                                description: A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
                                maxLength: 253
                                nullable: true
                                type: string
                              credentialsSecret:
                                description: 'The Secret with a service account''s JSON key in GOOGLE_SERVICE_ACCOUNT_KEY. Absent: the workload identity of serviceAccountName.'
                                maxLength: 253
                                nullable: true
                                type: string
                              endpoint:
                                description: The server. Defaults to `https://storage.googleapis.com`.
                                maxLength: 512
                                nullable: true
                                type: string
                              prefix:
                                description: The prefix of all object keys, such as `prod`.
                                maxLength: 256
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: must be a relative path, such as prod/clusters, without . or .. segments
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
                            required:
                            - bucket
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .endpoint
                              message: 'must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted'
                              reason: FieldValueInvalid
                              rule: '!has(self.endpoint) || self.endpoint.startsWith(''https://'') || (self.allowPlaintext && self.endpoint.startsWith(''http://''))'
                          key:
                            description: The file's full name there, as `kubectl get rbk -o wide` shows it.
                            maxLength: 700
                            nullable: true
                            type: string
                          latest:
                            description: 'Instead of `key`, the prefix of a cluster''s backups, such as `prod/shop/orders`: the newest state is restored, including the archive.'
                            maxLength: 700
                            nullable: true
                            type: string
                          persistentVolumeClaim:
                            description: On a PVC in this namespace.
                            nullable: true
                            properties:
                              claimName:
                                description: The PersistentVolumeClaim. The backup Jobs and the archiver mount it.
                                maxLength: 253
                                type: string
                              path:
                                description: A directory on the volume.
                                maxLength: 256
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: must be a relative path, such as prod/clusters, without . or .. segments
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
                            required:
                            - claimName
                            type: object
                          s3:
                            description: In a bucket of S3 or an S3-compatible server.
                            nullable: true
                            properties:
                              allowPlaintext:
                                default: false
                                description: Whether to allow an endpoint without TLS.
                                type: boolean
                              bucket:
                                description: The bucket. It must exist.
                                maxLength: 63
                                type: string
                                x-kubernetes-validations:
                                - message: 'must be a bucket''s name: 3 to 63 lower-case letters, digits, dots and hyphens'
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')
                              caConfigMap:
                                description: A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
                                maxLength: 253
                                nullable: true
                                type: string
                              credentialsSecret:
                                description: |-
                                  The Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_SESSION_TOKEN if there is one. Absent: the identity of
                                  serviceAccountName.
                                maxLength: 253
                                nullable: true
                                type: string
                              endpoint:
                                description: The server, such as `https://s3.eu-central-1.amazonaws.com`.
                                maxLength: 512
                                type: string
                              pathStyle:
                                default: false
                                description: Whether to use path-style instead of virtual-hosted-style URLs, as most servers other than Amazon's require.
                                type: boolean
                              prefix:
                                description: The prefix of all object keys, such as `prod`.
                                maxLength: 256
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - message: must be a relative path, such as prod/clusters, without . or .. segments
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')
                              region:
                                default: us-east-1
                                description: The region that requests are signed for.
                                maxLength: 64
                                type: string
                            required:
                            - bucket
                            - endpoint
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .endpoint
                              message: 'must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted'
                              reason: FieldValueInvalid
                              rule: self.endpoint.startsWith('https://') || (self.allowPlaintext && self.endpoint.startsWith('http://'))
                          serviceAccountName:
                            description: The ServiceAccount of the restore pod, for workload identity instead of an access key. Defaults to the namespace's default.
                            maxLength: 253
                            nullable: true
                            type: string
                          startEmptyIfNone:
                            description: |-
                              With `latest`: start empty if the store responds that there is no backup. An error never starts an empty cluster. A source with this
                              field can be added to a running cluster.
                            nullable: true
                            type: boolean
                          toRevision:
                            description: 'With `latest`: replay the archive up to and including this revision.'
                            format: int64
                            minimum: 1.0
                            nullable: true
                            type: integer
                          toTime:
                            description: 'With `latest`: replay the archive up to this time, such as `2026-11-29T12:00:00Z`.'
                            format: date-time
                            maxLength: 40
                            nullable: true
                            type: string
                        type: object
                        x-kubernetes-validations:
                        - message: must have one of s3, azure, gcs and persistentVolumeClaim
                          reason: FieldValueInvalid
                          rule: '[has(self.s3), has(self.persistentVolumeClaim), has(self.azure), has(self.gcs)].exists_one(given, given)'
                        - message: must have one of key and latest
                          reason: FieldValueInvalid
                          rule: has(self.key) != has(self.latest)
                        - message: toTime and toRevision require latest, and exclude each other
                          reason: FieldValueInvalid
                          rule: '!(has(self.toTime) || has(self.toRevision)) || (has(self.latest) && has(self.toTime) != has(self.toRevision))'
                        - message: beforeCommand requires latest, and excludes toTime, toRevision and allowPartial
                          reason: FieldValueInvalid
                          rule: '!has(self.beforeCommand) || (has(self.latest) && !has(self.toTime) && !has(self.toRevision) && !(has(self.allowPartial) && self.allowPartial))'
                        - message: startEmptyIfNone requires latest
                          reason: FieldValueInvalid
                          rule: '!has(self.startEmptyIfNone) || !self.startEmptyIfNone || has(self.latest)'
                      identitySecret:
                        description: A Secret whose key `identity` has the private key of an encrypted backup. Defaults to spec.backup.encryption.identitySecret.
                        maxLength: 253
                        nullable: true
                        type: string
                      revisionBump:
                        description: |-
                          How many revisions to add to the snapshot's revision. Absent: the cluster starts at the current Unix time in microseconds,
                          which is above the revisions of earlier clusters.
                        format: int64
                        maximum: 1099511627776.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      upload:
                        default: false
                        description: If true, the cluster waits for a snapshot from `kubectl outrigger upload`.
                        type: boolean
                      users:
                        description: Required if users or roles have changed since the restored point. `Latest` keeps those of the newest data in the store. `Restored` goes back to those of the point, with any password that was revoked since.
                        enum:
                        - Latest
                        - Restored
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: 'must have one of backup, from and upload: true'
                      reason: FieldValueInvalid
                      rule: '(has(self.backup) ? 1 : 0) + (has(self.from) ? 1 : 0) + (self.upload ? 1 : 0) == 1'
                    - message: 'an uploaded file has its own users: remove users, and pass --users to `outrigger backup fetch`'
                      reason: FieldValueInvalid
                      rule: '!has(self.users) || !self.upload'
                required:
                - restoreFrom
                type: object
              clients:
                description: Limits and timing of the client port. A change restarts the pods.
                nullable: true
                properties:
                  maxConcurrentStreams:
                    description: The most concurrent streams on one connection, or 0 for no limit. Defaults to 32768.
                    format: int32
                    minimum: 0.0
                    nullable: true
                    type: integer
                  maxConnections:
                    description: The most client connections to one member. Defaults to 16384, or to as few as 512 if the sidecar's memory limit has no room for more.
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  maxRequestSize:
                    description: The largest request, from 4Ki to 16Mi. Defaults to 1536Ki.
                    maxLength: 32
                    nullable: true
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a quantity from 4Ki to 16Mi, such as 4Mi
                      reason: FieldValueInvalid
                      rule: '(string(self) != self || isQuantity(self)) && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) + 0.5 > 4096.0 && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) < 16777216.5'
                  maxTxnOps:
                    description: The most operations or comparisons in one list of a transaction. Defaults to 128.
                    format: int32
                    minimum: 1.0
                    nullable: true
                    type: integer
                  maxWatchStreams:
                    description: The most watch streams on one member. Defaults to 40000, or to as few as 768 if the sidecar's memory limit has no room for more.
                    format: int32
                    maximum: 10000000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  watchProgressNotifyInterval:
                    description: How often an idle watcher that asked for progress notifications gets one. Defaults to 10m.
                    maxLength: 16
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 100ms to 8760h, such as 5s
                      reason: FieldValueInvalid
                      rule: self.matches('^([0-9]+(ms|s|m|h))+$') && duration(self) >= duration('100ms') && duration(self) <= duration('8760h')
                type: object
              consensus:
                default:
                  compaction:
                    mode: Periodic
                    retention: 1h
                  electionTimeout: 1s
                  heartbeatInterval: 100ms
                  quota: 512Mi
                description: Timing and limits of the consensus group.
                properties:
                  compaction:
                    default:
                      mode: Periodic
                      retention: 1h
                    description: 'Automatic compaction: how much key history is kept, so that clients can read and watch from a past revision.'
                    properties:
                      mode:
                        default: Periodic
                        description: What `retention` counts; `None` keeps everything until a client compacts.
                        enum:
                        - Periodic
                        - Revision
                        - None
                        type: string
                      retention:
                        default: 1h
                        description: The time, or the number of revisions.
                        maxLength: 16
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .retention
                      message: must be a duration from 1m to 720h, such as 1h, with mode Periodic
                      reason: FieldValueInvalid
                      rule: self.mode != 'Periodic' || (self.retention.matches('^([0-9]+(ms|s|m|h))+$') && duration(self.retention) >= duration('1m') && duration(self.retention) <= duration('720h'))
                    - fieldPath: .retention
                      message: must be a number of revisions from 100 to 100000000, such as "10000", with mode Revision
                      reason: FieldValueInvalid
                      rule: self.mode != 'Revision' || (self.retention.matches('^[0-9]{3,9}$') && int(self.retention) >= 100 && int(self.retention) <= 100000000)
                  electionTimeout:
                    default: 1s
                    description: How long a follower waits without hearing from the leader before it starts an election, 100ms to 60s.
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 100ms to 60s, such as 1s or 500ms
                      reason: FieldValueInvalid
                      rule: self.matches('^([0-9]+(ms|s|m))+$') && duration(self) >= duration('100ms') && duration(self) <= duration('60s')
                  heartbeatInterval:
                    default: 100ms
                    description: The interval between the leader's heartbeats, 10ms to 5s.
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 10ms to 5s, such as 100ms
                      reason: FieldValueInvalid
                      rule: self.matches('^([0-9]+(ms|s|m))+$') && duration(self) >= duration('10ms') && duration(self) <= duration('5s')
                  quota:
                    default: 512Mi
                    description: The storage quota of the key space, including its history.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a quantity from 16Mi to 64Gi, such as 512Mi
                      reason: FieldValueInvalid
                      rule: '(string(self) != self || isQuantity(self)) && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) + 0.5 > 16777216.0 && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) < 68719476736.5'
                  shortRevisions:
                    description: If true, restores and recoveries start at a revision of 14 digits instead of 16. Lua clients such as APISIX need this.
                    nullable: true
                    type: boolean
                type: object
                x-kubernetes-validations:
                - fieldPath: .electionTimeout
                  message: 'spec.consensus.electionTimeout must be at least 5 × spec.consensus.heartbeatInterval: one late heartbeat must not depose a leader'
                  reason: FieldValueInvalid
                  rule: '!self.electionTimeout.matches(''^([0-9]+(ms|s|m))+$'') || !self.heartbeatInterval.matches(''^([0-9]+(ms|s|m))+$'') || duration(self.electionTimeout) >= duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval)'
              deletionPolicy:
                default: Retain
                description: Whether the PVCs and the client CA are retained or deleted when the RaftCluster is deleted.
                enum:
                - Retain
                - Delete
                type: string
              hibernated:
                default: false
                description: While true no pods run. The volumes stay, and the same members come back with them.
                type: boolean
              jobs:
                description: Settings for the backup and restore Jobs, and the archiver.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the pods. If absent, they inherit those of `spec.template` that apply to a Job. Set `{}` to inherit none.
                    nullable: true
                    type: object
                  env:
                    description: Additional environment variables of the container, such as `HTTPS_PROXY`. They cannot override the operator's.
                    items:
                      description: An environment variable, as in a container.
                      properties:
                        name:
                          description: The variable's name.
                          type: string
                        value:
                          description: Its value.
                          nullable: true
                          type: string
                        valueFrom:
                          description: The source of its value.
                          nullable: true
                          properties:
                            configMapKeyRef:
                              description: A key of a ConfigMap.
                              nullable: true
                              properties:
                                key:
                                  description: The key.
                                  type: string
                                name:
                                  description: The object's name.
                                  type: string
                                optional:
                                  description: Whether the object or the key may be missing.
                                  nullable: true
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            secretKeyRef:
                              description: A key of a Secret.
                              nullable: true
                              properties:
                                key:
                                  description: The key.
                                  type: string
                                name:
                                  description: The object's name.
                                  type: string
                                optional:
                                  description: Whether the object or the key may be missing.
                                  nullable: true
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    type: array
                  fsGroup:
                    description: The `fsGroup` of the pods. Defaults to 65532.
                    format: int32
                    minimum: 0.0
                    nullable: true
                    type: integer
                  labels:
                    additionalProperties:
                      type: string
                    description: Additional labels of the Jobs and their pods.
                    nullable: true
                    type: object
                    x-kubernetes-validations:
                    - message: 'must not contain outrigger.dev/cluster or outrigger.dev/job-of: the operator selects pods by them'
                      reason: FieldValueInvalid
                      rule: '!(''outrigger.dev/cluster'' in self) && !(''outrigger.dev/job-of'' in self)'
                  resources:
                    description: Requests and limits of the container. They replace the defaults.
                    nullable: true
                    properties:
                      limits:
                        additionalProperties:
                          x-kubernetes-preserve-unknown-fields: true
                        description: Quantities by resource name.
                        type: object
                      requests:
                        additionalProperties:
                          x-kubernetes-preserve-unknown-fields: true
                        description: Quantities by resource name, such as `cpu`, `memory` and `ephemeral-storage`.
                        type: object
                    type: object
                  runAsUser:
                    description: The user ID of the container. Defaults to 65532.
                    format: int32
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              leaderService:
                description: A Service that routes to the leader only. It does not fence a former leader.
                nullable: true
                properties:
                  election:
                    description: The name of an etcd election, exactly as its candidates pass it. The winner's value names the leader's pod.
                    maxLength: 1024
                    minLength: 1
                    nullable: true
                    type: string
                  externalTrafficPolicy:
                    description: With `Local`, only the leader's node accepts clients from outside, and the program sees their addresses. With `spec.singleton.files`, all clients then bypass the gate, and the program's own sends wait. Defaults to `Cluster`.
                    enum:
                    - Cluster
                    - Local
                    nullable: true
                    type: string
                  key:
                    description: The etcd key whose value names the leader's pod, such as Patroni's `/service/SCOPE/leader`.
                    maxLength: 1024
                    minLength: 1
                    nullable: true
                    type: string
                  metadata:
                    description: Additional labels and annotations of the Service.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations.
                        maxProperties: 256
                        type: object
                        x-kubernetes-validations:
                        - message: 'keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix'
                          reason: FieldValueInvalid
                          rule: self.all(key, !key.startsWith('outrigger.dev/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels. They replace the operator's `app.kubernetes.io` labels of the same key.
                        maxProperties: 256
                        type: object
                        x-kubernetes-validations:
                        - message: 'keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix'
                          reason: FieldValueInvalid
                          rule: self.all(key, !key.startsWith('outrigger.dev/'))
                    type: object
                  name:
                    description: The Service's name. Defaults to `NAME-leader`.
                    maxLength: 63
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be a Service name, such as pg-primary: lowercase letters, digits and ''-'', beginning with a letter'
                      reason: FieldValueInvalid
                      rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
                  ports:
                    description: The Service's ports. Defaults to the client port, 2379.
                    items:
                      description: A port, as in a Service.
                      properties:
                        appProtocol:
                          description: The application protocol, such as `http`.
                          nullable: true
                          type: string
                        name:
                          description: Required if there are several ports.
                          nullable: true
                          type: string
                        nodePort:
                          description: The port on each node, for the types `NodePort` and `LoadBalancer`. Allocated if absent.
                          format: int32
                          nullable: true
                          type: integer
                        port:
                          description: The port that clients connect to.
                          format: int32
                          maximum: 65535.0
                          minimum: 1.0
                          type: integer
                        protocol:
                          description: '`TCP`, `UDP` or `SCTP`. Defaults to `TCP`.'
                          nullable: true
                          type: string
                        targetPort:
                          description: The number or name of the container's port. Defaults to `port`.
                          nullable: true
                          x-kubernetes-int-or-string: true
                      required:
                      - port
                      type: object
                    type: array
                  type:
                    description: The Service's type. Defaults to `ClusterIP`.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .election
                  message: 'spec.leaderService takes key or election, not both: remove one'
                  reason: FieldValueInvalid
                  rule: '!has(self.key) || !has(self.election)'
                - fieldPath: .externalTrafficPolicy
                  message: 'spec.leaderService.externalTrafficPolicy Local applies only to clients outside Kubernetes: set type to NodePort or LoadBalancer, or remove it'
                  reason: FieldValueInvalid
                  rule: '!has(self.externalTrafficPolicy) || self.externalTrafficPolicy != ''Local'' || (has(self.type) && self.type != ''ClusterIP'')'
              learners:
                description: 'The number of additional pods whose members do not vote: 0 to 20. They have the same template, and no write waits for them.'
                format: int32
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: 'spec.learners must be 0 to 20, because the leader sends every write to each learner: run further pods as clients of the Service'
                  reason: FieldValueInvalid
                  rule: self >= 0 && self <= 20
              minReadySeconds:
                description: How long an updated pod must be ready before the rolling update continues. Defaults to 0.
                format: int32
                minimum: 0.0
                nullable: true
                type: integer
              onRestore:
                description: Which keys every restore and every `kubectl outrigger recover` excludes, such as the application's locks.
                nullable: true
                properties:
                  excludeLeasedKeys:
                    description: Exclude every key that is attached to a lease, and all leases. Locks and elections use such keys.
                    type: boolean
                  excludePrefixes:
                    description: Exclude every key that starts with one of these prefixes.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                  keepAllKeys:
                    description: Keep all keys, including stale locks.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: 'keepAllKeys contradicts excludeLeasedKeys and excludePrefixes: remove one or the other'
                  reason: FieldValueInvalid
                  rule: '!has(self.keepAllKeys) || !self.keepAllKeys || ((!has(self.excludeLeasedKeys) || !self.excludeLeasedKeys) && (!has(self.excludePrefixes) || size(self.excludePrefixes) == 0))'
              paused:
                default: false
                description: Stops changes to members, pods and volumes. Status updates, backups, certificate renewal and the revocation of deleted RaftUsers continue.
                type: boolean
              persistentVolumeClaimRetentionPolicy:
                description: When the PVCs of `volumeClaimTemplates` are deleted.
                nullable: true
                properties:
                  whenDeleted:
                    description: When the RaftCluster is deleted. Defaults to `spec.deletionPolicy`.
                    enum:
                    - Retain
                    - Delete
                    nullable: true
                    type: string
                  whenScaled:
                    default: Retain
                    description: When a scale-down removes their pod. Hibernation is not a scale-down.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
              podDisruptionBudget:
                description: Settings for the generated PodDisruptionBudget.
                nullable: true
                properties:
                  enabled:
                    default: true
                    description: 'Whether the operator creates it. Set it to false if you have your own: a pod with two budgets cannot be evicted.'
                    type: boolean
                type: object
              repair:
                default:
                  policy: Automatic
                  unhealthyAfter: 5m
                description: Repair of members that stay unhealthy.
                properties:
                  policy:
                    default: Automatic
                    description: Whether a lost member's volume is replaced automatically.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                  unhealthyAfter:
                    default: 5m
                    description: How long a member may stay unhealthy before its volume is replaced.
                    maxLength: 16
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 1s to 24h, such as 5m
                      reason: FieldValueInvalid
                      rule: self.matches('^([0-9]+(ms|s|m|h))+$') && duration(self) >= duration('1s') && duration(self) <= duration('24h')
                type: object
              replicas:
                default: 3
                description: 'The number of pods of `template` whose members vote: 1, 3, 5, 7 or 9. With `arbiter`, also 2, 4, 6 or 8.'
                format: int32
                maximum: 9.0
                minimum: 1.0
                type: integer
              serviceName:
                description: |-
                  The headless Service that gives the pods their DNS names. Defaults to `NAME-peers`. If you own a Service of this name it is used
                  unchanged, and otherwise it is created. Immutable.
                maxLength: 63
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: 'must be a Service name: lowercase letters, digits and hyphens, beginning with a letter, such as nats-headless'
                  reason: FieldValueInvalid
                  rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
              services:
                description: Settings for the generated Services.
                nullable: true
                properties:
                  client:
                    description: The Service `NAME-client`.
                    nullable: true
                    properties:
                      metadata:
                        description: Additional labels and annotations.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations.
                            maxProperties: 256
                            type: object
                            x-kubernetes-validations:
                            - message: 'keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix'
                              reason: FieldValueInvalid
                              rule: self.all(key, !key.startsWith('outrigger.dev/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Labels. They replace the operator's `app.kubernetes.io` labels of the same key.
                            maxProperties: 256
                            type: object
                            x-kubernetes-validations:
                            - message: 'keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix'
                              reason: FieldValueInvalid
                              rule: self.all(key, !key.startsWith('outrigger.dev/'))
                        type: object
                      type:
                        default: ClusterIP
                        description: The Service type. Clients outside Kubernetes must also be admitted by `spec.access`.
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        type: string
                    type: object
                  headless:
                    description: The headless Service, if the operator creates it.
                    nullable: true
                    properties:
                      metadata:
                        description: Additional labels and annotations.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations.
                            maxProperties: 256
                            type: object
                            x-kubernetes-validations:
                            - message: 'keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix'
                              reason: FieldValueInvalid
                              rule: self.all(key, !key.startsWith('outrigger.dev/'))
                          labels:
                            additionalProperties:
                              type: string
                            description: Labels. They replace the operator's `app.kubernetes.io` labels of the same key.
                            maxProperties: 256
                            type: object
                            x-kubernetes-validations:
                            - message: 'keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix'
                              reason: FieldValueInvalid
                              rule: self.all(key, !key.startsWith('outrigger.dev/'))
                        type: object
                    type: object
                type: object
              sidecar:
                default:
                  logLevel: info
                description: Settings of the sidecar container.
                properties:
                  env:
                    description: Additional environment variables. Settings that the operator manages are rejected.
                    items:
                      description: An environment variable, as in a container.
                      properties:
                        name:
                          description: The variable's name.
                          type: string
                        value:
                          description: Its value.
                          nullable: true
                          type: string
                        valueFrom:
                          description: The source of its value, such as `secretKeyRef`, `configMapKeyRef`, `fieldRef` or `resourceFieldRef`.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                      required:
                      - name
                      type: object
                    type: array
                  gatesReadiness:
                    description: |-
                      Whether a pod is unready while its sidecar is. If false, the application stays in its own Services, for example during a quorum
                      loss. Defaults to true. A change restarts the pods.
                    nullable: true
                    type: boolean
                  image:
                    description: The sidecar image. Defaults to the operator's default sidecar image.
                    nullable: true
                    type: string
                  logLevel:
                    default: info
                    description: The log level.
                    enum:
                    - error
                    - warn
                    - info
                    - debug
                    - trace
                    type: string
                  resources:
                    description: Requests and limits. If absent, the sidecar requests 50m of CPU and 128Mi of memory. Set `{}` to request nothing.
                    nullable: true
                    properties:
                      limits:
                        description: CPU and memory limits.
                        nullable: true
                        properties:
                          cpu:
                            description: A quantity, such as `500m`, `0.5` or `2`.
                            nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                          memory:
                            description: A quantity, such as `1Gi`.
                            maxLength: 32
                            nullable: true
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: must be a quantity, such as 512Mi or 1.5Gi
                              reason: FieldValueInvalid
                              rule: '(string(self) != self || isQuantity(self)) && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) + 0.5 > 0.0'
                        type: object
                      requests:
                        description: CPU and memory requests.
                        nullable: true
                        properties:
                          cpu:
                            description: A quantity, such as `500m`, `0.5` or `2`.
                            nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                          memory:
                            description: A quantity, such as `1Gi`.
                            maxLength: 32
                            nullable: true
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: must be a quantity, such as 512Mi or 1.5Gi
                              reason: FieldValueInvalid
                              rule: '(string(self) != self || isQuantity(self)) && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) + 0.5 > 0.0'
                        type: object
                    type: object
                type: object
              singleton:
                description: Runs one container's command in only one pod at a time, with a leader Service for that pod. A change restarts the pods.
                nullable: true
                properties:
                  container:
                    description: The name of a container in `spec.template`. It must have a `command`.
                    maxLength: 63
                    minLength: 1
                    type: string
                  files:
                    description: Keeps the program's files across failovers, as a crash would have left them. It can be added or removed only during a hibernation.
                    nullable: true
                    properties:
                      anyHostname:
                        description: Lets the program run under another host name than in its last run, although a stored path has that name. Without it, such a pod stays out of the election, because a program that names its data after its host, as RabbitMQ does, would start empty.
                        nullable: true
                        type: boolean
                      confirmIgnore:
                        description: The patterns of `ignore` that may drop files which are stored already.
                        items:
                          type: string
                        maxItems: 100
                        type: array
                      gateOnly:
                        description: 'Runs the program without the system call filter, for runtimes that have none, such as gVisor and Linux before 5.8. Only responses through the gate wait, outgoing traffic does not, and changed files are compared in full. The leader Service must have a port, only TCP ports, and not `externalTrafficPolicy: Local`.'
                        nullable: true
                        type: boolean
                      ignore:
                        description: Paths in the volume that are not stored, as the lines of a `.gitignore`, such as `cache/`, `*.log` or `!keep.log`. A pod stays out of the election while a new pattern matches stored files, unless `confirmIgnore` lists it too.
                        items:
                          type: string
                        maxItems: 100
                        type: array
                      initContainers:
                        description: When the init containers run, if one of them mounts the volume. The default is `BeforeEachRun`.
                        enum:
                        - BeforeEachRun
                        - SeedOnly
                        nullable: true
                        type: string
                      keepDumpable:
                        description: Makes a process dumpable again after it has changed its user without an `exec`, as the workers of Apache, nginx, PHP-FPM and `gunicorn --user` do. Otherwise Linux hides its open files from the wrapper, which is safe but slow. With this field such a worker is as fast as any other process, but other processes of its user in the container can read its memory, which may hold secrets from when it was root. It cannot be combined with `gateOnly`.
                        nullable: true
                        type: boolean
                      volume:
                        description: The name of an emptyDir that the container mounts. Before each run of the program, whatever differs from the stored files is changed or removed. Ignored files stay only while no other pod has led.
                        maxLength: 63
                        minLength: 1
                        type: string
                      waitForImport:
                        description: While no files are stored, the program waits for `outrigger files import` instead of starting with none. It also waits if the stored files are those of a deleted RaftCluster, until they are replaced or `outrigger files accept` keeps them.
                        nullable: true
                        type: boolean
                      wholeVolume:
                        description: Stores the whole volume, so that the container can mount several of its `subPath`s, each of which must be a directory. Stored paths and the patterns of `ignore` then begin with the `subPath`. Without it, the container mounts the volume once, and that directory is stored. It cannot be changed.
                        nullable: true
                        type: boolean
                    required:
                    - volume
                    type: object
                  hostname:
                    description: The host name of all pods, so that the program has the same after a failover. If it is empty, each pod has its own name. With `files`, the default is the current one, which for a new cluster is `NAME-0`. Kubernetes ignores it before 1.35, unless the feature gate `HostnameOverride` is enabled.
                    maxLength: 63
                    nullable: true
                    pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*)?$
                    type: string
                  perPodVolumes:
                    description: Claim templates and hostPath volumes whose files the program can do without, such as a cache. Each pod has its own, so they do not follow a failover. The container may write to no other such volume.
                    items:
                      maxLength: 63
                      type: string
                    maxItems: 100
                    type: array
                  progressDeadlineSeconds:
                    description: How long a new version may take to become ready before the previous one takes over again. Defaults to 60, plus what the startup probe allows and the readiness probe's initial delay.
                    format: int32
                    minimum: 1.0
                    nullable: true
                    type: integer
                  ttlSeconds:
                    description: How long the standbys wait for an unreachable leader. Defaults to five election timeouts, and at least 5. A small CPU limit on a large node raises the default.
                    format: int32
                    maximum: 3600.0
                    minimum: 2.0
                    nullable: true
                    type: integer
                required:
                - container
                type: object
              storage:
                default:
                  size: 4Gi
                description: Each sidecar's volume.
                properties:
                  metadata:
                    description: Additional labels and annotations of the sidecars' PVCs.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations.
                        maxProperties: 256
                        type: object
                        x-kubernetes-validations:
                        - message: 'keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix'
                          reason: FieldValueInvalid
                          rule: self.all(key, !key.startsWith('outrigger.dev/'))
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels. They replace the operator's `app.kubernetes.io` labels of the same key.
                        maxProperties: 256
                        type: object
                        x-kubernetes-validations:
                        - message: 'keys that begin with outrigger.dev/ are reserved for the operator: choose another prefix'
                          reason: FieldValueInvalid
                          rule: self.all(key, !key.startsWith('outrigger.dev/'))
                    type: object
                  size:
                    default: 4Gi
                    description: The volume's minimum size. If it is lowered, existing and new volumes keep the size in `status.provisionedStorage`.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a quantity of at most 64Ti, such as 4Gi
                      reason: FieldValueInvalid
                      rule: '(string(self) != self || isQuantity(self)) && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) + 0.5 > 1.0 && (string(self) == self ? quantity(self).asApproximateFloat() : double(self)) < 70368744177664.5'
                  storageClassName:
                    description: The StorageClass; the default class when absent. Naming another class replaces the volumes, one member at a time.
                    maxLength: 253
                    nullable: true
                    type: string
                type: object
              template:
                default: {}
                description: |-
                  The pod that the sidecar runs beside: a pod template as in a Deployment. Names that begin with `outrigger-` and the
                  ports 2379 to 2382 are the sidecar's.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              tls:
                description: TLS on the client port. If absent, the port is plaintext.
                nullable: true
                properties:
                  clientCA:
                    description: CA certificates to verify client certificates with, in addition to the operator's own CA.
                    nullable: true
                    properties:
                      configMapName:
                        description: A ConfigMap in the cluster's namespace.
                        maxLength: 253
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be the name of a ConfigMap in the cluster's namespace
                          reason: FieldValueInvalid
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      key:
                        default: ca.crt
                        description: The key that holds the certificates, in PEM.
                        type: string
                      secretName:
                        description: A Secret in the cluster's namespace.
                        maxLength: 253
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: must be the name of a Secret in the cluster's namespace
                          reason: FieldValueInvalid
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    type: object
                    x-kubernetes-validations:
                    - message: must have exactly one of secretName and configMapName
                      reason: FieldValueInvalid
                      rule: has(self.secretName) != has(self.configMapName)
                  clientCertificates:
                    default: Optional
                    description: Whether TLS clients present a certificate. With `spec.auth`, its common name is the user.
                    enum:
                    - None
                    - Optional
                    - Required
                    type: string
                  extraNames:
                    description: Additional DNS names and IP addresses for the certificate that the operator issues.
                    items:
                      maxLength: 253
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-validations:
                    - message: must be DNS names or IP addresses, such as etcd.example.com, *.example.com or 192.0.2.1
                      reason: FieldValueInvalid
                      rule: self.all(name, name.matches('^([*][.])?[-_A-Za-z0-9.:]+$'))
                  mode:
                    default: Required
                    description: Required accepts plaintext only on the pod's loopback address. Permissive accepts it from everywhere.
                    enum:
                    - Required
                    - Permissive
                    type: string
                  secretName:
                    description: |-
                      A Secret with the server certificate: `tls.crt`, `tls.key` and optionally `ca.crt`, as cert-manager writes them.
                      If absent, the operator issues and renews the certificate.
                    maxLength: 253
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: must be the name of a Secret in the cluster's namespace
                      reason: FieldValueInvalid
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                type: object
                x-kubernetes-validations:
                - fieldPath: .clientCA
                  message: 'spec.tls.clientCA has no effect with clientCertificates: None; remove it, or use Optional or Required'
                  reason: FieldValueInvalid
                  rule: '!has(self.clientCA) || self.clientCertificates != ''None'''
              updateStrategy:
                default:
                  type: LeaderLast
                description: How pods are updated when their template changes.
                properties:
                  activeStandby:
                    description: |-
                      Whether the application is ready in only one pod at a time. If true, an update continues past pods that are running but not ready.
                      Defaults to `status.observedActiveStandby`.
                    nullable: true
                    type: boolean
                  type:
                    default: LeaderLast
                    description: 'The type of update: a rolling update with the leader last, or only when you delete a pod.'
                    enum:
                    - LeaderLast
                    - OnDelete
                    type: string
                type: object
              volumeClaimTemplates:
                description: The application's volumes, as in a StatefulSet; at most 10. Backups do not contain them.
                items:
                  description: A PVC that each pod gets for the application, named TEMPLATE-POD.
                  properties:
                    apiVersion:
                      description: Ignored.
                      nullable: true
                      type: string
                    kind:
                      description: Ignored.
                      nullable: true
                      type: string
                    metadata:
                      description: The volume's name, and the PVCs' labels and annotations.
                      properties:
                        annotations:
                          additionalProperties:
                            type: string
                          description: Annotations of the PVCs, also of existing ones. Keys that begin with `outrigger.dev/` are ignored.
                          nullable: true
                          type: object
                        creationTimestamp:
                          description: Ignored.
                          nullable: true
                          type: string
                        labels:
                          additionalProperties:
                            type: string
                          description: Labels of the PVCs, also of existing ones. Keys that begin with `outrigger.dev/` are ignored.
                          nullable: true
                          type: object
                        name:
                          description: The name that `volumeMounts` refer to.
                          maxLength: 63
                          type: string
                          x-kubernetes-validations:
                          - message: must be lower-case letters, digits and '-', such as data
                            reason: FieldValueInvalid
                            rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          - message: 'must not be outrigger or begin with outrigger-, which is reserved for the sidecar''s volumes: choose another name'
                            reason: FieldValueInvalid
                            rule: self != 'outrigger' && !self.startsWith('outrigger-')
                        namespace:
                          description: Ignored.
                          nullable: true
                          type: string
                      required:
                      - name
                      type: object
                    spec:
                      description: The PVCs' spec.
                      properties:
                        accessModes:
                          description: How the volume can be mounted, such as `ReadWriteOnce`.
                          items:
                            description: How a volume can be mounted.
                            enum:
                            - ReadWriteOnce
                            - ReadWriteOncePod
                            - ReadWriteMany
                            - ReadOnlyMany
                            type: string
                          maxItems: 4
                          minItems: 1
                          type: array
                        dataSource:
                          description: The VolumeSnapshot or PVC that a new volume is filled from.
                          nullable: true
                          properties:
                            apiGroup:
                              description: Its API group; the core group when absent.
                              nullable: true
                              type: string
                            kind:
                              description: Its kind.
                              type: string
                            name:
                              description: Its name.
                              type: string
                            namespace:
                              description: Its namespace, in `dataSourceRef` only.
                              nullable: true
                              type: string
                          required:
                          - kind
                          - name
                          type: object
                        dataSourceRef:
                          description: The object that a volume populator fills a new volume from.
                          nullable: true
                          properties:
                            apiGroup:
                              description: Its API group; the core group when absent.
                              nullable: true
                              type: string
                            kind:
                              description: Its kind.
                              type: string
                            name:
                              description: Its name.
                              type: string
                            namespace:
                              description: Its namespace, in `dataSourceRef` only.
                              nullable: true
                              type: string
                          required:
                          - kind
                          - name
                          type: object
                        resources:
                          description: The volume's size. It can grow, but not shrink.
                          properties:
                            limits:
                              description: The largest acceptable size of a new volume.
                              nullable: true
                              properties:
                                storage:
                                  description: A quantity, such as `10Gi`.
                                  maxLength: 32
                                  nullable: false
                                  x-kubernetes-int-or-string: true
                                  x-kubernetes-validations:
                                  - message: must be a quantity, such as 10Gi
                                    reason: FieldValueInvalid
                                    rule: (string(self) != self || isQuantity(self))
                              required:
                              - storage
                              type: object
                            requests:
                              description: The smallest acceptable size.
                              properties:
                                storage:
                                  description: A quantity, such as `10Gi`.
                                  maxLength: 32
                                  nullable: false
                                  x-kubernetes-int-or-string: true
                                  x-kubernetes-validations:
                                  - message: must be a quantity, such as 10Gi
                                    reason: FieldValueInvalid
                                    rule: (string(self) != self || isQuantity(self))
                              required:
                              - storage
                              type: object
                          required:
                          - requests
                          type: object
                        selector:
                          description: Selects the PersistentVolumes that can be bound.
                          nullable: true
                          properties:
                            matchExpressions:
                              description: Requirements that must all be met.
                              items:
                                description: A requirement on a label.
                                properties:
                                  key:
                                    description: The label's key.
                                    type: string
                                  operator:
                                    description: '`In`, `NotIn`, `Exists` or `DoesNotExist`.'
                                    type: string
                                  values:
                                    description: The values for `In` and `NotIn`.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Labels that must all match.
                              type: object
                          type: object
                        storageClassName:
                          description: The StorageClass; the default class when absent.
                          maxLength: 253
                          nullable: true
                          type: string
                        volumeAttributesClassName:
                          description: The VolumeAttributesClass.
                          maxLength: 253
                          nullable: true
                          type: string
                        volumeMode:
                          default: Filesystem
                          description: Whether the volume has a file system or is a block device.
                          enum:
                          - Filesystem
                          - Block
                          type: string
                        volumeName:
                          description: The PersistentVolume to bind, which only one pod can get.
                          maxLength: 253
                          nullable: true
                          type: string
                      required:
                      - accessModes
                      - resources
                      type: object
                    status:
                      description: Ignored.
                      nullable: true
                      properties:
                        phase:
                          description: Ignored.
                          nullable: true
                          type: string
                      type: object
                  required:
                  - metadata
                  - spec
                  type: object
                maxItems: 10
                type: array
                x-kubernetes-validations:
                - message: 'two templates have the same metadata.name: rename one'
                  reason: FieldValueInvalid
                  rule: self.all(t, self.filter(o, o.metadata.name == t.metadata.name).size() == 1)
            type: object
            x-kubernetes-validations:
            - fieldPath: .replicas
              message: 'spec.replicas must be 1, 3, 5, 7 or 9: an even number of voters tolerates no more failures than the odd number below it. For 2, 4, 6 or 8, add `arbiter: {}` to the spec'
              reason: FieldValueInvalid
              rule: self.replicas >= 1 && self.replicas <= 9 && (self.replicas % 2 == 1 || has(self.arbiter))
            - fieldPath: .storage.size
              message: 'spec.storage.size (4Gi if not given) must be at least 1.25 × spec.consensus.quota + 2Gi, or 4 × spec.consensus.quota + 512Mi if that is less: the values, the WAL and the snapshots share the volume'
              reason: FieldValueInvalid
              rule: '!(string(self.storage.size) != self.storage.size || isQuantity(self.storage.size)) || !(string(self.consensus.quota) != self.consensus.quota || isQuantity(self.consensus.quota)) || (string(self.storage.size) == self.storage.size ? quantity(self.storage.size).asApproximateFloat() : double(self.storage.size)) + 0.5 > 1.25 * (string(self.consensus.quota) == self.consensus.quota ? quantity(self.consensus.quota).asApproximateFloat() : double(self.consensus.quota)) + 2147483648.0 || !(string(self.storage.size) != self.storage.size || isQuantity(self.storage.size)) || !(string(self.consensus.quota) != self.consensus.quota || isQuantity(self.consensus.quota)) || (string(self.storage.size) == self.storage.size ? quantity(self.storage.size).asApproximateFloat() : double(self.storage.size)) + 0.5 > 4.0 * (string(self.consensus.quota) == self.consensus.quota ? quantity(self.consensus.quota).asApproximateFloat() : double(self.consensus.quota)) + 536870912.0'
            - fieldPath: .storage.size
              message: 'spec.storage.size (4Gi if not given) must be at least 12 × spec.application.limit more than the quota needs (1.25 × spec.consensus.quota + 2Gi, or 4 × spec.consensus.quota + 512Mi if that is less): each snapshot has the application''s state, too'
              reason: FieldValueInvalid
              rule: '!has(self.application) || !(string(self.storage.size) != self.storage.size || isQuantity(self.storage.size)) || !(string(self.consensus.quota) != self.consensus.quota || isQuantity(self.consensus.quota)) || !(string(self.application.limit) != self.application.limit || isQuantity(self.application.limit)) || (string(self.storage.size) == self.storage.size ? quantity(self.storage.size).asApproximateFloat() : double(self.storage.size)) + 0.5 > 1.25 * (string(self.consensus.quota) == self.consensus.quota ? quantity(self.consensus.quota).asApproximateFloat() : double(self.consensus.quota)) + 12.0 * (string(self.application.limit) == self.application.limit ? quantity(self.application.limit).asApproximateFloat() : double(self.application.limit)) + 2147483648.0 || !(string(self.storage.size) != self.storage.size || isQuantity(self.storage.size)) || !(string(self.consensus.quota) != self.consensus.quota || isQuantity(self.consensus.quota)) || !(string(self.application.limit) != self.application.limit || isQuantity(self.application.limit)) || (string(self.storage.size) == self.storage.size ? quantity(self.storage.size).asApproximateFloat() : double(self.storage.size)) + 0.5 > 4.0 * (string(self.consensus.quota) == self.consensus.quota ? quantity(self.consensus.quota).asApproximateFloat() : double(self.consensus.quota)) + 12.0 * (string(self.application.limit) == self.application.limit ? quantity(self.application.limit).asApproximateFloat() : double(self.application.limit)) + 536870912.0'
            - fieldPath: .sidecar.resources.limits.memory
              message: 'spec.sidecar.resources.limits.memory must be at least 128Mi: the sidecar needs that much under load'
              reason: FieldValueInvalid
              rule: '!has(self.sidecar.resources) || !has(self.sidecar.resources.limits) || !has(self.sidecar.resources.limits.memory) || !(string(self.sidecar.resources.limits.memory) != self.sidecar.resources.limits.memory || isQuantity(self.sidecar.resources.limits.memory)) || (string(self.sidecar.resources.limits.memory) == self.sidecar.resources.limits.memory ? quantity(self.sidecar.resources.limits.memory).asApproximateFloat() : double(self.sidecar.resources.limits.memory)) + 0.5 > 134217728.0'
            - fieldPath: .auth
              message: 'spec.auth needs spec.tls with mode Required, so that passwords and tokens are encrypted: add `tls: {}`, or set spec.auth.allowPlaintext'
              reason: FieldValueInvalid
              rule: '!has(self.auth) || !self.auth.enabled || (has(self.tls) && self.tls.mode == ''Required'') || (has(self.auth.allowPlaintext) && self.auth.allowPlaintext)'
            - fieldPath: .leaderService.ports
              message: 'spec.leaderService.ports must list your application''s ports: the default is the client port, which spec.access.scope Pod closes'
              reason: FieldValueRequired
              rule: '!has(self.leaderService) || has(self.singleton) || (has(self.leaderService.ports) && self.leaderService.ports.size() > 0) || !has(self.access) || !has(self.access.scope) || self.access.scope != ''Pod'''
            - fieldPath: .leaderService
              message: 'with spec.singleton, the leader Service follows the pod that runs the program: remove key and election from spec.leaderService'
              reason: FieldValueInvalid
              rule: '!has(self.singleton) || !has(self.leaderService) || !(has(self.leaderService.key) || has(self.leaderService.election))'
            - fieldPath: .singleton
              message: 'spec.singleton.files can be added or removed only while no pod runs, or old and new pods would have different files: set spec.hibernated to true, wait for the phase Hibernated, and then change it'
              reason: FieldValueForbidden
              rule: (has(self.singleton) && has(self.singleton.files)) == (has(oldSelf.singleton) && has(oldSelf.singleton.files)) || (self.hibernated && oldSelf.hibernated)
            - fieldPath: .singleton
              message: 'spec.singleton.files.wholeVolume cannot be changed, because the program would find its files at other paths: export them, and import them into a new RaftCluster'
              reason: FieldValueForbidden
              rule: '!has(self.singleton) || !has(self.singleton.files) || !has(oldSelf.singleton) || !has(oldSelf.singleton.files) || (has(self.singleton.files.wholeVolume) && self.singleton.files.wholeVolume) == (has(oldSelf.singleton.files.wholeVolume) && oldSelf.singleton.files.wholeVolume)'
            - fieldPath: .auth
              message: 'spec.auth cannot be removed while it is enabled: set spec.auth.enabled to false, and wait until the condition AuthEnabled is false'
              reason: FieldValueForbidden
              rule: has(self.auth) || !has(oldSelf.auth) || !oldSelf.auth.enabled
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the cluster.
            nullable: true
            properties:
              applicationVersion:
                description: The version of the application's state machine; absent unless the application declares versions.
                nullable: true
                properties:
                  current:
                    description: The version in force. A replica that does not support it is refused.
                    format: int64
                    type: integer
                  message:
                    description: What the rise to `next` waits for.
                    nullable: true
                    type: string
                  next:
                    description: A higher version that some replica supports.
                    format: int64
                    nullable: true
                    type: integer
                required:
                - current
                type: object
              backup:
                description: The newest backups.
                nullable: true
                properties:
                  archive:
                    description: The state of `spec.backup.continuous`.
                    nullable: true
                    properties:
                      clusterID:
                        description: The cluster that is archived.
                        nullable: true
                        type: string
                      from:
                        description: The start of the recovery window since the last gap. Absent until there is a base backup.
                        nullable: true
                        type: string
                      lastGapAfter:
                        description: The last archived commit before the newest gap.
                        nullable: true
                        type: string
                      restoreProblem:
                        description: Why a restore of `latest` would not return the end of this archive.
                        nullable: true
                        type: string
                      revision:
                        description: The revision at that time.
                        format: int64
                        nullable: true
                        type: integer
                      to:
                        description: When the newest archived commit was seen. Under constant writes it is updated every 30 s.
                        nullable: true
                        type: string
                      unarchivedSince:
                        description: Commits since this time may be missing from the archive. Absent while the archiver keeps up.
                        format: date-time
                        nullable: true
                        type: string
                    type: object
                  bytes:
                    description: The file's size in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  dryRun:
                    description: The current `kubectl outrigger recover --dry-run`.
                    nullable: true
                    properties:
                      message:
                        description: What a recovery would restore, or why it would be refused.
                        type: string
                      passed:
                        description: Whether the source can be restored. Absent while the Job runs.
                        nullable: true
                        type: boolean
                      request:
                        description: The value of the annotation `outrigger.dev/recover-dry-run` that this responds to.
                        type: string
                    required:
                    - request
                    type: object
                  failure:
                    description: Why that backup failed.
                    nullable: true
                    type: string
                  key:
                    description: Its file.
                    nullable: true
                    type: string
                  lastFailure:
                    description: When a backup last failed.
                    format: date-time
                    nullable: true
                    type: string
                  lastScheduled:
                    description: The last scheduled time that was handled; initially, when the schedule was first observed.
                    format: date-time
                    nullable: true
                    type: string
                  lastScheduledUID:
                    description: The UID of the RaftBackup that was created for that time. A recreated one has another UID and does not run.
                    nullable: true
                    type: string
                  lastSuccess:
                    description: When the last successful backup completed.
                    format: date-time
                    nullable: true
                    type: string
                  name:
                    description: The newest RaftBackup that is complete.
                    nullable: true
                    type: string
                  restoreProblem:
                    description: Why a restore of `latest` would not have returned this backup when it was taken.
                    nullable: true
                    type: string
                  revision:
                    description: The revision up to which the file has all keys.
                    format: int64
                    nullable: true
                    type: integer
                  verification:
                    description: The last run of `spec.backup.verifySchedule`.
                    nullable: true
                    properties:
                      completedAt:
                        description: When the last one ended.
                        format: date-time
                        nullable: true
                        type: string
                      durationSeconds:
                        description: How long the last one took. One that takes twice as long, and over an hour, is replaced when the next is due.
                        format: int64
                        nullable: true
                        type: integer
                      job:
                        description: The Job in progress.
                        nullable: true
                        type: string
                      lastScheduled:
                        description: The last scheduled time that was handled.
                        format: date-time
                        nullable: true
                        type: string
                      message:
                        description: What it verified, or why it failed.
                        nullable: true
                        type: string
                      passed:
                        description: Whether it passed.
                        nullable: true
                        type: boolean
                      startedAt:
                        description: When that Job was started.
                        format: date-time
                        nullable: true
                        type: string
                    type: object
                  warning:
                    description: Its warnings, for example about files of another cluster with this name.
                    nullable: true
                    type: string
                type: object
              clusterID:
                description: The cluster's ID. Only `kubectl outrigger recover` changes it.
                nullable: true
                type: string
              conditions:
                default: []
                description: The cluster's conditions, for `kubectl wait` and other automation.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Details for people. May be empty.
                      type: string
                    observedGeneration:
                      description: The `metadata.generation` that the condition refers to.
                      format: int64
                      type: integer
                    reason:
                      description: The cause of the status, as one CamelCase word.
                      type: string
                    status:
                      description: '`True`, `False` or `Unknown`.'
                      type: string
                    type:
                      description: The condition's name, such as `Ready`.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              disruptions:
                default: 0
                description: How often the operator has begun to delete a pod, PVC or StatefulSet. Written before each deletion, so that a concurrent operator gets a conflict.
                format: int64
                type: integer
              faultTolerance:
                default: 0
                description: |-
                  How many voters may be lost before writes stop; those that are not in sync with the leader count as lost.
                  With a singleton, it is at most the number of standbys.
                format: int32
                type: integer
              featureLevel:
                description: |-
                  The feature level, which determines what the raft log may contain. It rises some time after all members run a version that understands more; from then on older
                  versions no longer start.
                format: int32
                nullable: true
                type: integer
              founding:
                default:
                  state: None
                description: The bootstrap state, which decides which member bootstraps the cluster. Changed only by compare-and-set.
                properties:
                  arbiters:
                    description: How many of them are arbiters.
                    format: int32
                    nullable: true
                    type: integer
                  clusterID:
                    description: The ID of the cluster that is being bootstrapped, is committed, or is being abandoned.
                    nullable: true
                    type: string
                  founder:
                    description: The pod of the bootstrap member.
                    nullable: true
                    type: string
                  founderMemberID:
                    description: The member ID on the bootstrap member's volume.
                    nullable: true
                    type: string
                  size:
                    description: The number of initial voters.
                    format: int32
                    nullable: true
                    type: integer
                  stagedSha256:
                    description: The SHA-256 of the snapshot to restore, as 64 hexadecimal digits.
                    nullable: true
                    type: string
                  state:
                    default: None
                    description: The stage of the bootstrap.
                    enum:
                    - None
                    - Staging
                    - Permitted
                    - Restoring
                    - Abandoning
                    - AbandoningRestore
                    - Latched
                    type: string
                type: object
              hibernatedArbiters:
                description: The same for the arbiter.
                format: int32
                nullable: true
                type: integer
              hibernatedPods:
                description: 'While it is hibernated: how many pods ran before, all of which come back.'
                format: int32
                nullable: true
                type: integer
              leader:
                description: The current leader.
                nullable: true
                properties:
                  id:
                    description: The member.
                    type: string
                  name:
                    description: The pod.
                    type: string
                  since:
                    description: When this member became the leader in this term.
                    format: date-time
                    nullable: true
                    type: string
                  term:
                    description: Its term.
                    format: int64
                    type: integer
                required:
                - id
                - name
                - term
                type: object
              leaderService:
                description: The Service of `spec.leaderService`, and the pod that it selects.
                nullable: true
                properties:
                  election:
                    description: The election that it follows.
                    nullable: true
                    type: string
                  gated:
                    description: Whether it leads to a singleton's gates. The former leader's pod then stays selected until the next one is.
                    type: boolean
                  hadLeader:
                    description: Whether it has ever selected a pod.
                    type: boolean
                  key:
                    description: The key that it follows.
                    nullable: true
                    type: string
                  name:
                    description: The Service's name.
                    type: string
                  noEndpointSince:
                    description: Since when a Service that had a leader has had no endpoint. Hibernation does not count.
                    format: date-time
                    nullable: true
                    type: string
                  pod:
                    description: The pod that it selects.
                    nullable: true
                    type: string
                required:
                - name
                type: object
              learners:
                default: 0
                description: Members that do not vote.
                format: int32
                type: integer
              members:
                default: []
                description: Every pod, as a member.
                items:
                  description: One pod, as a member.
                  properties:
                    application:
                      description: The status of the application's state machine; absent without `spec.application`.
                      enum:
                      - Live
                      - CatchingUp
                      - NotSaved
                      - Absent
                      - Hung
                      - Crashing
                      - UnsupportedVersion
                      nullable: true
                      type: string
                    health:
                      description: The member's health.
                      enum:
                      - Ready
                      - Draining
                      - Waiting
                      - CatchingUp
                      - OutOfStep
                      - Silent
                      - Faulted
                      - Removed
                      type: string
                    id:
                      description: The member ID; absent until the sidecar has responded.
                      nullable: true
                      type: string
                    lag:
                      description: How far it is behind the leader, as a category.
                      enum:
                      - None
                      - Small
                      - Large
                      - Unknown
                      type: string
                    message:
                      description: What the member is waiting for, or its error.
                      nullable: true
                      type: string
                    name:
                      description: The pod.
                      type: string
                    role:
                      description: The member's raft role.
                      enum:
                      - Leader
                      - Follower
                      - Candidate
                      - Learner
                      - None
                      - Unknown
                      type: string
                    supportedVersions:
                      description: The application versions that the connected or refused replica supports; absent unless the application declares versions.
                      nullable: true
                      properties:
                        max:
                          description: The newest version.
                          format: int64
                          type: integer
                        min:
                          description: The oldest version.
                          format: int64
                          type: integer
                      required:
                      - max
                      - min
                      type: object
                    version:
                      description: The sidecar's version.
                      nullable: true
                      type: string
                  required:
                  - health
                  - lag
                  - name
                  - role
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              observedActiveStandby:
                description: False once all pods have been ready together. Otherwise true once exactly one pod has been ready for a minute outside a rolling update.
                nullable: true
                type: boolean
              observedGeneration:
                description: The generation of the spec that this status describes; -1 before an operator has seen the resource.
                format: int64
                nullable: true
                type: integer
              operation:
                description: The operation in progress.
                nullable: true
                properties:
                  member:
                    description: The affected member, if any.
                    nullable: true
                    type: string
                  startedAt:
                    description: When it began.
                    format: date-time
                    nullable: true
                    type: string
                  step:
                    description: The step, or what is waited for.
                    type: string
                  type:
                    description: Its kind.
                    enum:
                    - Found
                    - Abandon
                    - ScaleUp
                    - ScaleDown
                    - Repair
                    - Recover
                    - Update
                    type: string
                required:
                - step
                - type
                type: object
              operator:
                description: The release of the operator that manages this cluster, as NAMESPACE/LEASE. Others ignore the cluster while it is alive.
                nullable: true
                type: string
              phase:
                description: A summary for display; automation should use conditions.
                enum:
                - Founding
                - Healthy
                - Reconciling
                - Stalled
                - ReadOnly
                - Degraded
                - Electing
                - QuorumLost
                - Recovering
                - Paused
                - Hibernated
                nullable: true
                type: string
              provisionedClaimBytes:
                additionalProperties:
                  format: int64
                  type: integer
                description: For each of `spec.volumeClaimTemplates` that has volumes, the size in bytes below which it cannot be set.
                type: object
              provisionedStorage:
                description: The size that the volumes have.
                maxLength: 32
                nullable: true
                type: string
              quorum:
                default: 0
                description: How many voters have to agree.
                format: int32
                type: integer
              readyApplications:
                description: Members whose application is up to date; absent without `spec.application`.
                format: int32
                nullable: true
                type: integer
              readyLearners:
                description: Learners of `spec.learners` that are in sync with the leader. Absent without any.
                format: int32
                nullable: true
                type: integer
              readyReplicas:
                default: 0
                description: Voters that are caught up and serve, including the arbiter.
                format: int32
                type: integer
              recovery:
                description: The current or last run of `kubectl outrigger recover`.
                nullable: true
                properties:
                  arbiters:
                    description: How many arbiters have their volumes checked, in addition to `pods`.
                    format: int32
                    nullable: true
                    type: integer
                  attempt:
                    description: How many requests have been processed.
                    format: int32
                    type: integer
                  backup:
                    description: The RaftBackup that the new cluster starts from, or with a slash, the key of a file in `spec.backup.to`, or `archive:` and a point of the archive. Absent if it starts from the most up-to-date member.
                    nullable: true
                    type: string
                  clusterID:
                    description: The cluster that is replaced.
                    type: string
                  founding:
                    description: The permit to bootstrap the new cluster.
                    nullable: true
                    properties:
                      arbiters:
                        description: How many of them are arbiters.
                        format: int32
                        nullable: true
                        type: integer
                      clusterID:
                        description: The ID of the cluster that is being bootstrapped, is committed, or is being abandoned.
                        nullable: true
                        type: string
                      founder:
                        description: The pod of the bootstrap member.
                        nullable: true
                        type: string
                      founderMemberID:
                        description: The member ID on the bootstrap member's volume.
                        nullable: true
                        type: string
                      size:
                        description: The number of initial voters.
                        format: int32
                        nullable: true
                        type: integer
                      stagedSha256:
                        description: The SHA-256 of the snapshot to restore, as 64 hexadecimal digits.
                        nullable: true
                        type: string
                      state:
                        default: None
                        description: The stage of the bootstrap.
                        enum:
                        - None
                        - Staging
                        - Permitted
                        - Restoring
                        - Abandoning
                        - AbandoningRestore
                        - Latched
                        type: string
                    type: object
                  lastTransitionTime:
                    description: When it last advanced.
                    format: date-time
                    type: string
                  lost:
                    description: Pods whose data was given up.
                    items:
                      type: string
                    type: array
                  message:
                    description: What the new cluster starts from, or why there is none.
                    type: string
                  onRestore:
                    description: The keys that the new cluster does not get. Absent if nobody has chosen, which keeps all.
                    nullable: true
                    properties:
                      excludeLeasedKeys:
                        description: Exclude every key that is attached to a lease, and all leases. Locks and elections use such keys.
                        type: boolean
                      excludePrefixes:
                        description: Exclude every key that starts with one of these prefixes.
                        items:
                          maxLength: 1024
                          minLength: 1
                          type: string
                        maxItems: 64
                        type: array
                      keepAllKeys:
                        description: Keep all keys, including stale locks.
                        type: boolean
                    type: object
                    x-kubernetes-validations:
                    - message: 'keepAllKeys contradicts excludeLeasedKeys and excludePrefixes: remove one or the other'
                      reason: FieldValueInvalid
                      rule: '!has(self.keepAllKeys) || !self.keepAllKeys || ((!has(self.excludeLeasedKeys) || !self.excludeLeasedKeys) && (!has(self.excludePrefixes) || size(self.excludePrefixes) == 0))'
                  pods:
                    description: How many pods have their volumes checked.
                    format: int32
                    type: integer
                  resumedCluster:
                    description: The cluster whose data new pods put back, after a canceled recovery.
                    nullable: true
                    type: string
                  retiredClusters:
                    description: Clusters that no new pod runs or joins.
                    items:
                      type: string
                    type: array
                  revision:
                    default: 0
                    description: The highest first revision that any recovery has chosen.
                    format: int64
                    type: integer
                  stage:
                    description: How far the recovery is.
                    enum:
                    - Stopping
                    - Checking
                    - Founding
                    - Complete
                    - Canceling
                    - Canceled
                    - Refused
                    type: string
                  users:
                    description: Whether the new cluster has the `Latest` users and roles, or the `Restored` ones. Absent if nobody has chosen.
                    enum:
                    - Latest
                    - Restored
                    nullable: true
                    type: string
                required:
                - attempt
                - clusterID
                - lastTransitionTime
                - pods
                - stage
                type: object
              replicas:
                default: 0
                description: The voters' pods that exist, without the arbiter.
                format: int32
                type: integer
              restored:
                description: The snapshot that the cluster was restored from.
                nullable: true
                properties:
                  at:
                    description: When the cluster was bootstrapped from it.
                    format: date-time
                    type: string
                  sha256:
                    description: The file's SHA-256, in hexadecimal digits.
                    type: string
                  snapshot:
                    description: The file and its contents.
                    nullable: true
                    properties:
                      choice:
                        description: Which cluster ID `latest` has selected, and why.
                        nullable: true
                        type: string
                      excludedKeys:
                        description: How many of its keys `spec.onRestore` excluded.
                        format: int64
                        nullable: true
                        type: integer
                      file:
                        description: The file's name in the store, or a description of its source.
                        type: string
                      keys:
                        description: The number of keys.
                        format: int64
                        type: integer
                      revision:
                        description: The newest revision.
                        format: int64
                        type: integer
                      takenAt:
                        description: When the snapshot was taken. Absent for uploads and for snapshots of etcd.
                        format: date-time
                        nullable: true
                        type: string
                    required:
                    - file
                    - keys
                    - revision
                    type: object
                required:
                - at
                - sha256
                type: object
              restoring:
                description: The snapshot that is being restored, until the bootstrap completes.
                nullable: true
                properties:
                  choice:
                    description: Which cluster ID `latest` has selected, and why.
                    nullable: true
                    type: string
                  excludedKeys:
                    description: How many of its keys `spec.onRestore` excluded.
                    format: int64
                    nullable: true
                    type: integer
                  file:
                    description: The file's name in the store, or a description of its source.
                    type: string
                  keys:
                    description: The number of keys.
                    format: int64
                    type: integer
                  revision:
                    description: The newest revision.
                    format: int64
                    type: integer
                  takenAt:
                    description: When the snapshot was taken. Absent for uploads and for snapshots of etcd.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - file
                - keys
                - revision
                type: object
              rollout:
                description: The rolling update that has begun and is not complete.
                nullable: true
                properties:
                  lastProgressTime:
                    description: When that number last changed. Absent while the update is paused, queued or manual.
                    format: date-time
                    nullable: true
                    type: string
                  outdatedPods:
                    description: Pods that still run an older template.
                    format: int32
                    type: integer
                required:
                - outdatedPods
                type: object
              selector:
                description: The pods' labels, for the scale subresource.
                nullable: true
                type: string
              singleton:
                description: The program of `spec.singleton`.
                nullable: true
                properties:
                  clearsScratch:
                    description: A pod loses what the program has left in `/tmp` and in its other emptyDirs once another pod has led. For pods that an earlier release has created, that begins with the next change of `spec.template`.
                    nullable: true
                    type: boolean
                  files:
                    description: The files of `spec.singleton.files`.
                    nullable: true
                    properties:
                      advice:
                        description: Which files are slow to store, and what would help.
                        nullable: true
                        type: string
                      blocked:
                        description: Why the program has not started, or why its output is waiting.
                        nullable: true
                        type: string
                      bytes:
                        description: Their size.
                        format: int64
                        type: integer
                      count:
                        description: The number of files, directories and links.
                        format: int64
                        type: integer
                      latency:
                        description: How long the program's output has waited for the files in about the last minute. Absent if there was no output. Small changes are shown only together with a change of the other figures.
                        nullable: true
                        properties:
                          meanMicroseconds:
                            description: The mean wait of the output that has waited.
                            format: int64
                            type: integer
                          p99Microseconds:
                            description: 99 % of all output has waited at most this long. It is the bound of a histogram's bucket, and absent beyond 30 seconds.
                            format: int64
                            nullable: true
                            type: integer
                          waitedPercent:
                            description: The share of the output that has waited at all, rounded up.
                            format: int32
                            type: integer
                        required:
                        - meanMicroseconds
                        - waitedPercent
                        type: object
                      limitations:
                        description: What the nodes of the pods lack, with the effect and the remedy. None of it costs data, or makes the cluster `Degraded`.
                        items:
                          description: What the wrappers of one or more pods report alike.
                          properties:
                            message:
                              description: What they report.
                              type: string
                            pods:
                              description: The names of the pods.
                              items:
                                type: string
                              type: array
                          required:
                          - message
                          - pods
                          type: object
                        type: array
                      revision:
                        description: The revision at which the last change was stored.
                        format: int64
                        type: integer
                      storedAt:
                        description: When that was.
                        format: date-time
                        nullable: true
                        type: string
                      unfit:
                        description: The pods that stay out of the election because they could not serve the files, with the reason and the remedy. The cluster is `Degraded`.
                        items:
                          description: What the wrappers of one or more pods report alike.
                          properties:
                            message:
                              description: What they report.
                              type: string
                            pods:
                              description: The names of the pods.
                              items:
                                type: string
                              type: array
                          required:
                          - message
                          - pods
                          type: object
                        type: array
                      updatedAt:
                        description: When the operator last changed these figures.
                        format: date-time
                        nullable: true
                        type: string
                      upgrades:
                        description: The latest changes of the program's version, oldest first.
                        items:
                          description: The start of another version than the previous run had.
                          properties:
                            revision:
                              description: A revision that has the files as they were before it started.
                              format: int64
                              type: integer
                            unstored:
                              description: None of its changes was stored, so the next version has started on those files.
                              nullable: true
                              type: boolean
                            version:
                              description: The version, as in the pods' annotation `outrigger.dev/program-version`.
                              type: string
                          required:
                          - revision
                          - version
                          type: object
                        type: array
                      warnings:
                        description: A database outside the directory, a change in a standby that was undone, and a quota that is too small.
                        items:
                          type: string
                        type: array
                    required:
                    - bytes
                    - count
                    - revision
                    type: object
                  filesOwner:
                    description: Marks the stored files as this RaftCluster's, so that `waitForImport` can tell them from those of an earlier one.
                    nullable: true
                    type: string
                  handovers:
                    description: The latest handovers of the last five minutes, without those of rolling updates.
                    items:
                      format: date-time
                      type: string
                    type: array
                  hostname:
                    description: The host name that the pods ask Kubernetes for. If it is empty or absent, each has its own name.
                    nullable: true
                    type: string
                  inputs:
                    description: The Secrets, ConfigMaps and images that the pods use, and the pods that have started with older ones.
                    nullable: true
                    properties:
                      imageConflict:
                        description: A tag for which pods that are not outdated have different images, and those pods.
                        nullable: true
                        type: string
                      imageDigests:
                        additionalProperties:
                          items:
                            type: string
                          type: array
                        description: The digests that the nodes have reported for each tag since they last agreed.
                        type: object
                      outdatedPods:
                        description: The pods that have started before one of these changed.
                        items:
                          description: A pod that has started with an older Secret, ConfigMap or image than a new pod would get.
                          properties:
                            changed:
                              description: What has changed, such as `Secret/wiki`, or an image's tag.
                              items:
                                type: string
                              type: array
                            message:
                              description: What happens to it.
                              type: string
                            name:
                              description: Its name.
                              type: string
                            since:
                              description: When the operator noticed the first change.
                              format: date-time
                              type: string
                            superseded:
                              description: The program has run in a newer pod since then, so this one never takes over again.
                              type: boolean
                            token:
                              description: The token of the run that it may finish.
                              format: int64
                              nullable: true
                              type: integer
                            uid:
                              description: Its UID.
                              type: string
                          required:
                          - changed
                          - message
                          - name
                          - since
                          - uid
                          type: object
                        type: array
                      resourceVersions:
                        additionalProperties:
                          type: string
                        description: The last known `resourceVersion` of each Secret and ConfigMap that the pods use. It is empty for one that was deleted.
                        type: object
                    type: object
                  leaseExpiresAt:
                    description: 'In the state `Unconfirmed`: when a standby starts, unless the pod renews its lease.'
                    format: date-time
                    nullable: true
                    type: string
                  pod:
                    description: The pod that runs it.
                    nullable: true
                    type: string
                  provenVersion:
                    description: The last version that has passed its probes and stayed up. Pods name theirs in the annotation `outrigger.dev/program-version`.
                    nullable: true
                    type: string
                  since:
                    description: Since when it has had that state.
                    format: date-time
                    nullable: true
                    type: string
                  standbys:
                    description: The other pods that can take over. Without one, the program would not fail over.
                    items:
                      type: string
                    type: array
                  startedAt:
                    description: When the operator first saw this run.
                    format: date-time
                    nullable: true
                    type: string
                  state:
                    description: Its state. Absent while it runs in no pod.
                    enum:
                    - Starting
                    - Ready
                    - NotReady
                    - Stopping
                    - Unconfirmed
                    nullable: true
                    type: string
                  token:
                    description: The fencing token of the latest run.
                    format: int64
                    nullable: true
                    type: integer
                  trial:
                    description: The first run of a new version, during a rolling update.
                    nullable: true
                    properties:
                      deadlineSeconds:
                        description: The deadline that it has missed. With a longer one, the version is tried again.
                        format: int64
                        nullable: true
                        type: integer
                      failure:
                        description: Why it was given up.
                        enum:
                        - Stopped
                        - NotReady
                        nullable: true
                        type: string
                      podUID:
                        description: The pod that runs it. If that pod is deleted, the version is tried again.
                        type: string
                      replacedToken:
                        description: The token of the run that was asked to hand over; 0 after a failover.
                        format: int64
                        type: integer
                      version:
                        description: The version.
                        type: string
                    required:
                    - podUID
                    - replacedToken
                    - version
                    type: object
                type: object
              version:
                description: The sidecar version that the members run; several during a rolling update.
                nullable: true
                type: string
              voters:
                default: 0
                description: Members that vote.
                format: int32
                type: integer
              wakingSince:
                description: When the pods were started after hibernation. Removed once there is a leader.
                format: date-time
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: RaftCluster
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 40 characters and contain no dot: pod names and labels take the rest of a name''s 63 characters'
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 40 && !self.metadata.name.contains('.')
        - fieldPath: .spec.serviceName
          message: 'spec.serviceName is immutable: to change it, set spec.deletionPolicy (and persistentVolumeClaimRetentionPolicy.whenDeleted, if present) to Retain, delete the RaftCluster and create it again with the new value; it adopts the retained PVCs'
          reason: FieldValueForbidden
          rule: 'has(self.spec.serviceName) ? (has(oldSelf.spec.serviceName) ? self.spec.serviceName == oldSelf.spec.serviceName : self.spec.serviceName == self.metadata.name + ''-peers'') : (!has(oldSelf.spec.serviceName) || oldSelf.spec.serviceName == self.metadata.name + ''-peers'')'
        - fieldPath: .spec.serviceName
          message: 'spec.serviceName must not be NAME-client, NAME-read or NAME-learners, which are generated Services: choose another name, such as NAME-headless'
          reason: FieldValueInvalid
          rule: '!has(self.spec.serviceName) || !(self.spec.serviceName in [self.metadata.name + ''-client'', self.metadata.name + ''-read'', self.metadata.name + ''-learners''])'
        - fieldPath: .spec.volumeClaimTemplates
          message: 'spec.volumeClaimTemplates[].spec.resources.requests.storage must not be below the size of the existing PVCs (status.provisionedClaimBytes): volumes cannot shrink, so restore the previous size'
          reason: FieldValueForbidden
          rule: '!has(self.spec.volumeClaimTemplates) || !has(self.status) || !has(self.status.provisionedClaimBytes) || self.spec.volumeClaimTemplates.all(t, !(t.metadata.name in self.status.provisionedClaimBytes) || (string(t.spec.resources.requests.storage) == t.spec.resources.requests.storage ? quantity(t.spec.resources.requests.storage).asApproximateFloat() : double(t.spec.resources.requests.storage)) * 1.000000001 + 1.0 >= double(self.status.provisionedClaimBytes[t.metadata.name]))'
        - fieldPath: .spec.volumeClaimTemplates
          message: 'spec.volumeClaimTemplates cannot be added, removed or renamed while there are pods: first set spec.hibernated to true and wait until status.replicas is 0; the PVCs of a removed template are kept'
          reason: FieldValueForbidden
          rule: '!has(oldSelf.status) || !has(oldSelf.status.replicas) || oldSelf.status.replicas == 0 || ((!has(self.spec.volumeClaimTemplates) || self.spec.volumeClaimTemplates.all(t, has(oldSelf.spec.volumeClaimTemplates) && oldSelf.spec.volumeClaimTemplates.exists(o, o.metadata.name == t.metadata.name))) && (!has(oldSelf.spec.volumeClaimTemplates) || oldSelf.spec.volumeClaimTemplates.all(t, has(self.spec.volumeClaimTemplates) && self.spec.volumeClaimTemplates.exists(o, o.metadata.name == t.metadata.name))))'
        - fieldPath: .spec.volumeClaimTemplates
          message: 'spec.volumeClaimTemplates[].spec.storageClassName cannot be changed on existing PVCs: restore the previous value; to change it for new PVCs only, first set spec.hibernated to true and wait until status.replicas is 0'
          reason: FieldValueForbidden
          rule: '!has(oldSelf.status) || !has(oldSelf.status.replicas) || oldSelf.status.replicas == 0 || !has(oldSelf.status.provisionedClaimBytes) || !has(self.spec.volumeClaimTemplates) || !has(oldSelf.spec.volumeClaimTemplates) || self.spec.volumeClaimTemplates.all(t, !(t.metadata.name in oldSelf.status.provisionedClaimBytes) || oldSelf.spec.volumeClaimTemplates.all(o, o.metadata.name != t.metadata.name || ((has(t.spec.storageClassName) ? has(o.spec.storageClassName) && t.spec.storageClassName == o.spec.storageClassName : !has(o.spec.storageClassName)))))'
        - fieldPath: .spec.volumeClaimTemplates
          message: 'spec.volumeClaimTemplates[].spec.accessModes or volumeMode cannot be changed on existing PVCs: restore the previous value; to change it for new PVCs only, first set spec.hibernated to true and wait until status.replicas is 0'
          reason: FieldValueForbidden
          rule: '!has(oldSelf.status) || !has(oldSelf.status.replicas) || oldSelf.status.replicas == 0 || !has(oldSelf.status.provisionedClaimBytes) || !has(self.spec.volumeClaimTemplates) || !has(oldSelf.spec.volumeClaimTemplates) || self.spec.volumeClaimTemplates.all(t, !(t.metadata.name in oldSelf.status.provisionedClaimBytes) || oldSelf.spec.volumeClaimTemplates.all(o, o.metadata.name != t.metadata.name || ((has(t.spec.accessModes) ? has(o.spec.accessModes) && t.spec.accessModes == o.spec.accessModes : !has(o.spec.accessModes)) && (has(t.spec.volumeMode) ? has(o.spec.volumeMode) && t.spec.volumeMode == o.spec.volumeMode : !has(o.spec.volumeMode)))))'
        - fieldPath: .spec.volumeClaimTemplates
          message: 'spec.volumeClaimTemplates[].spec.volumeAttributesClassName or volumeName or selector or dataSource or dataSourceRef cannot be changed on existing PVCs: restore the previous value; to change it for new PVCs only, first set spec.hibernated to true and wait until status.replicas is 0'
          reason: FieldValueForbidden
          rule: '!has(oldSelf.status) || !has(oldSelf.status.replicas) || oldSelf.status.replicas == 0 || !has(oldSelf.status.provisionedClaimBytes) || !has(self.spec.volumeClaimTemplates) || !has(oldSelf.spec.volumeClaimTemplates) || self.spec.volumeClaimTemplates.all(t, !(t.metadata.name in oldSelf.status.provisionedClaimBytes) || oldSelf.spec.volumeClaimTemplates.all(o, o.metadata.name != t.metadata.name || ((has(t.spec.volumeAttributesClassName) ? has(o.spec.volumeAttributesClassName) && t.spec.volumeAttributesClassName == o.spec.volumeAttributesClassName : !has(o.spec.volumeAttributesClassName)) && (has(t.spec.volumeName) ? has(o.spec.volumeName) && t.spec.volumeName == o.spec.volumeName : !has(o.spec.volumeName)) && (has(t.spec.selector) ? has(o.spec.selector) && t.spec.selector == o.spec.selector : !has(o.spec.selector)) && (has(t.spec.dataSource) ? has(o.spec.dataSource) && t.spec.dataSource == o.spec.dataSource : !has(o.spec.dataSource)) && (has(t.spec.dataSourceRef) ? has(o.spec.dataSourceRef) && t.spec.dataSourceRef == o.spec.dataSourceRef : !has(o.spec.dataSourceRef)))))'
        - fieldPath: .spec.bootstrap
          message: 'spec.bootstrap is for a new cluster and this one is bootstrapped, or being bootstrapped: create another RaftCluster to restore a snapshot; only a source with startEmptyIfNone can be set on a running cluster'
          reason: FieldValueForbidden
          rule: '!has(oldSelf.status) || !has(oldSelf.status.founding) || !has(oldSelf.status.founding.state) || oldSelf.status.founding.state in [''None'', ''Staging''] || (has(self.spec.bootstrap) ? has(oldSelf.spec.bootstrap) && (oldSelf.status.founding.state == ''AbandoningRestore'' || self.spec.bootstrap == oldSelf.spec.bootstrap) : !has(oldSelf.spec.bootstrap) || oldSelf.status.founding.state == ''Latched'') || (oldSelf.status.founding.state == ''Latched'' && has(self.spec.bootstrap) && has(self.spec.bootstrap.restoreFrom.from) && has(self.spec.bootstrap.restoreFrom.from.startEmptyIfNone) && self.spec.bootstrap.restoreFrom.from.startEmptyIfNone)'
    selectableFields:
    - jsonPath: .status.phase
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
