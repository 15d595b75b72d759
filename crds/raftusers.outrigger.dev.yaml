# Generated from operator/resources/src/crd by `make generate`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: raftusers.outrigger.dev
spec:
  group: outrigger.dev
  names:
    kind: RaftUser
    plural: raftusers
    shortNames:
    - rus
    singular: raftuser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The RaftCluster
      jsonPath: .spec.cluster
      name: Cluster
      type: string
    - description: The kind of credentials
      jsonPath: .spec.authentication
      name: Authentication
      type: string
    - description: Whether the user and its Secret match the spec
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: The reason of the Ready condition
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - description: The Secret with the credentials
      jsonPath: .status.secretName
      name: Secret
      type: string
    - description: The message of the Ready condition
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A user of a RaftCluster, with its permissions and credentials.
        properties:
          spec:
            description: Desired state of the user.
            properties:
              administrator:
                description: If true, the user has etcd's role `root`, which allows every key and every request. The user `root` needs it.
                nullable: true
                type: boolean
              adoptExisting:
                description: If true, takes over a user that the operator did not create, and replaces its password and roles. `root` does not need it.
                nullable: true
                type: boolean
              authentication:
                default: Password
                description: The kind of credentials in the Secret.
                enum:
                - Password
                - Certificate
                type: string
              cluster:
                description: The name of a RaftCluster in the same namespace.
                maxLength: 40
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be the name of a RaftCluster in the same namespace
                  reason: FieldValueInvalid
                  rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                - message: 'is immutable: create another RaftUser for the other cluster'
                  reason: FieldValueForbidden
                  rule: self == oldSelf
              keepPreviousPassword:
                default: true
                description: Whether the previous generated password or certificate stays valid until the next rotation. Set it to false to revoke it.
                type: boolean
              passwordSecret:
                description: Your own Secret with the password. The operator only reads it, and generates no Secret.
                nullable: true
                properties:
                  key:
                    default: password
                    description: 'The key that holds the password: 1 to 72 bytes of UTF-8.'
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    description: A Secret in the same namespace.
                    maxLength: 253
                    type: string
                    x-kubernetes-validations:
                    - message: must be the name of a Secret in the same namespace
                      reason: FieldValueInvalid
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                required:
                - name
                type: object
              permissions:
                default: []
                description: The keys that the user may read and write.
                items:
                  description: Access to one key, to a prefix or to all keys.
                  properties:
                    access:
                      description: What the user may do. Watching needs Read; locks, elections and transactions with a compare need ReadWrite.
                      enum:
                      - Read
                      - Write
                      - ReadWrite
                      type: string
                    allKeys:
                      description: If true, every key.
                      nullable: true
                      type: boolean
                    key:
                      description: A single key.
                      maxLength: 4096
                      nullable: true
                      type: string
                    prefix:
                      description: All keys that start with this prefix. Set exactly one of prefix, key and allKeys.
                      maxLength: 4096
                      nullable: true
                      type: string
                  required:
                  - access
                  type: object
                maxItems: 1000
                type: array
              rotation:
                default: 0
                description: Change this number to generate a new password or certificate. With `passwordSecret`, it makes the operator read that Secret at once.
                format: int64
                type: integer
              username:
                description: The etcd user for `passwordSecret`. Defaults to that Secret's key `username`, or else to the RaftUser's name.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - fieldPath: .passwordSecret
              message: 'spec.passwordSecret needs authentication: Password'
              reason: FieldValueInvalid
              rule: '!has(self.passwordSecret) || self.authentication == ''Password'''
            - fieldPath: .passwordSecret
              message: 'spec.username and spec.adoptExisting need spec.passwordSecret: generated credentials have generated user names'
              reason: FieldValueRequired
              rule: has(self.passwordSecret) || (!has(self.username) && !(has(self.adoptExisting) && self.adoptExisting))
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the user.
            nullable: true
            properties:
              conditions:
                default: []
                description: '`Ready` is true when the etcd user, its permissions and the Secret match the spec.'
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
              observedGeneration:
                description: The generation of the spec that this status describes; -1 before an operator has seen the resource.
                format: int64
                nullable: true
                type: integer
              secretName:
                description: 'The Secret with the credentials: USER-CLUSTER, or the one in `spec.passwordSecret`.'
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: RaftUser
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 63 characters: it is used as a label value and as a certificate''s common name'
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
