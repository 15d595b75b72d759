# Generated from operator/resources/src/crd by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: raftbackups.outrigger.dev
spec:
  group: outrigger.dev
  names:
    kind: RaftBackup
    plural: raftbackups
    shortNames:
    - rbk
    singular: raftbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The RaftCluster
      jsonPath: .spec.cluster
      name: Cluster
      type: string
    - description: The phase of the backup
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: When it completed or failed
      jsonPath: .status.completedAt
      name: Completed
      type: date
    - description: Keys in the file
      jsonPath: .status.keys
      name: Keys
      type: integer
    - description: The file's length
      jsonPath: .status.bytes
      name: Bytes
      type: integer
    - description: What it waits for, or why it failed
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    - description: The file's name in the backup storage
      jsonPath: .status.key
      name: Key
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'One backup of a RaftCluster: all keys as a snapshot file of etcd, stored where the cluster''s spec.backup.to says.'
        properties:
          spec:
            description: 'One backup of a cluster: created manually or by the schedule.'
            properties:
              cluster:
                description: The RaftCluster, in the same namespace. Its spec.backup.to says where the file goes.
                maxLength: 40
                type: string
              quorum:
                default: Required
                description: Whether a quorum must confirm that the backup has the latest writes.
                enum:
                - Required
                - NotRequired
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: 'a backup is made once: create another RaftBackup'
              reason: FieldValueForbidden
              rule: self == oldSelf
          status:
            description: Most recently observed state of the backup.
            nullable: true
            properties:
              bytes:
                description: The file's size in bytes.
                format: int64
                nullable: true
                type: integer
              clusterID:
                description: The ID of the cluster that was backed up.
                nullable: true
                type: string
              completedAt:
                description: When it completed or failed.
                format: date-time
                nullable: true
                type: string
              conditions:
                default: []
                description: '`Complete` and `Failed`, for `kubectl wait`.'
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
              key:
                description: The file's name there.
                nullable: true
                type: string
              keys:
                description: Keys in the file.
                format: int64
                nullable: true
                type: integer
              member:
                description: The member that the keys were read from.
                nullable: true
                type: string
              message:
                description: What it waits for, or why it failed.
                nullable: true
                type: string
              phase:
                description: The phase of the backup.
                enum:
                - Pending
                - Running
                - Complete
                - Failed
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
              serviceAccountName:
                description: The ServiceAccount used to access the file.
                nullable: true
                type: string
              sha256:
                description: The file's SHA-256, in hexadecimal digits.
                nullable: true
                type: string
              startedAt:
                description: When its Job was created.
                format: date-time
                nullable: true
                type: string
              to:
                description: 'Where the file is: spec.backup.to of the cluster, as it was.'
                nullable: true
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
            type: object
        required:
        - spec
        title: RaftBackup
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 55 characters and contain no dot: the Job''s name is derived from it'
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 55 && !self.metadata.name.contains('.')
    served: true
    storage: true
    subresources:
      status: {}
