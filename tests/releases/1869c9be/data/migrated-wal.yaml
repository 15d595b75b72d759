revision: 122
keys:
- \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
- 1/a=2 create=2 mod=10 version=3 lease=0
- 1/a/CREATE=true create=14 mod=14 version=1 lease=0
- 1/a/LEASE=true create=14 mod=14 version=1 lease=0
- 1/a/MOD=false create=14 mod=14 version=1 lease=0
- 1/a/VALUE=true create=14 mod=14 version=1 lease=0
- 1/a/VERSION=true create=14 mod=14 version=1 lease=0
- 1/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000001 create=16 mod=17 version=2 lease=0
- 1/large/CREATE=true create=18 mod=18 version=1 lease=0
- 1/large/LEASE=true create=18 mod=18 version=1 lease=0
- 1/large/MOD=false create=18 mod=18 version=1 lease=0
- 1/large/VALUE=true create=18 mod=18 version=1 lease=0
- 1/large/VERSION=false create=18 mod=18 version=1 lease=0
- 1/leased=2 create=19 mod=21 version=2 lease=11
- amended/snapshot=                                                                                            snapshot create=3 mod=40 version=7 lease=11
- amended/wal=                                                                                                 wal create=3 mod=40 version=7 lease=11
- shared=wal create=3 mod=40 version=7 lease=0
history:
  122:
  - 1/a/CREATE=true create=14 mod=14 version=1 lease=0
  - 1/a/LEASE=true create=14 mod=14 version=1 lease=0
  - 1/a/MOD=false create=14 mod=14 version=1 lease=0
  - 1/a/VALUE=true create=14 mod=14 version=1 lease=0
  - 1/a/VERSION=true create=14 mod=14 version=1 lease=0
  - 1/a=2 create=2 mod=10 version=3 lease=0
  - 1/large/CREATE=true create=18 mod=18 version=1 lease=0
  - 1/large/LEASE=true create=18 mod=18 version=1 lease=0
  - 1/large/MOD=false create=18 mod=18 version=1 lease=0
  - 1/large/VALUE=true create=18 mod=18 version=1 lease=0
  - 1/large/VERSION=false create=18 mod=18 version=1 lease=0
  - 1/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000001 create=16 mod=17 version=2 lease=0
  - 1/leased=2 create=19 mod=21 version=2 lease=11
  - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
  - amended/snapshot=                                                                                            snapshot create=3 mod=40 version=7 lease=11
  - amended/wal=                                                                                                 wal create=3 mod=40 version=7 lease=11
  - shared=wal create=3 mod=40 version=7 lease=0
hash: 1977347024
leases:
- 11 ttl=86411 keys=1/leased,amended/snapshot,amended/wal
alarms: []
metadata:
  outrigger.dev/migrating: '"3385671eab631feb"'
  outrigger.dev/migration: '{"accepted_revision":0,"auth_revision":0,"cluster":"3385671eab631feb","compared":false,"first_revision":122,"prepared":false,"problem":"the migration is unfinished, so this cluster may lack etcd''s latest changes, and its leases do not expire","revision":22,"source":"04e6a0b1986b9b5f","verified":false}'
membership:
- cluster 3385671eab631feb
- desired orders-0 learner=false
- desired orders-1 learner=false
- desired orders-2 learner=false
- member orders-0 id=14074f694bb94f79 learner=false
- member orders-1 id=63da6cbccb6df38a learner=false
- member orders-2 id=7ac236b9c31e2ee9 learner=false
application:
- saved-snapshot/0
- saved-snapshot/1
- saved-snapshot/2
- unsaved-snapshot/0
- unsaved-snapshot/1
- unsaved-snapshot/2
- saved-wal/0
- saved-wal/1
- saved-wal/2
- unsaved-wal/0
- unsaved-wal/1
- unsaved-wal/2
users: []
