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
  outrigger.dev/migrating: '"4eaea6f5d6da6083"'
  outrigger.dev/migration: '{"accepted_revision":0,"auth_revision":0,"cluster":"4eaea6f5d6da6083","compared":false,"first_revision":122,"prepared":false,"problem":"the migration is unfinished, so this cluster may lack etcd''s latest changes, and its leases do not expire","revision":22,"source":"020b2b01bd2252d7","verified":false}'
membership:
- cluster 4eaea6f5d6da6083
- desired orders-0 learner=false
- desired orders-1 learner=false
- desired orders-2 learner=false
- member orders-0 id=17b3b54bd6401745 learner=false
- member orders-1 id=6cc3bd6628b196ed learner=false
- member orders-2 id=314650674d6cfacc learner=false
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
