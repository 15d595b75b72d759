revision: 15
keys:
- \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
- 1/a=2 create=2 mod=10 version=3 lease=0
- 1/a/CREATE=true create=14 mod=14 version=1 lease=0
- 1/a/LEASE=true create=14 mod=14 version=1 lease=0
- 1/a/MOD=false create=14 mod=14 version=1 lease=0
- 1/a/VALUE=true create=14 mod=14 version=1 lease=0
- 1/a/VERSION=true create=14 mod=14 version=1 lease=0
- 1/empty= create=4 mod=4 version=1 lease=0
- 1/txn=1 create=15 mod=15 version=1 lease=0
- shared=1 create=8 mod=8 version=1 lease=0
history:
  6:
  - 1/a=2 create=2 mod=3 version=2 lease=0
  - 1/again=1 create=5 mod=5 version=1 lease=0
  - 1/dir/1=1 create=6 mod=6 version=1 lease=0
  - 1/empty= create=4 mod=4 version=1 lease=0
  7:
  - 1/dir/2=2 create=7 mod=7 version=1 lease=0
  8:
  - shared=1 create=8 mod=8 version=1 lease=0
  9:
  - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
  10:
  - 1/a=2 create=2 mod=10 version=3 lease=0
  11:
  - 1/again deleted
  12:
  - 1/again=2 create=12 mod=12 version=1 lease=0
  13:
  - 1/dir/1 deleted
  - 1/dir/2 deleted
  14:
  - 1/a/CREATE=true create=14 mod=14 version=1 lease=0
  - 1/a/LEASE=true create=14 mod=14 version=1 lease=0
  - 1/a/MOD=false create=14 mod=14 version=1 lease=0
  - 1/a/VALUE=true create=14 mod=14 version=1 lease=0
  - 1/a/VERSION=true create=14 mod=14 version=1 lease=0
  15:
  - 1/again deleted
  - 1/txn=1 create=15 mod=15 version=1 lease=0
hash: 66766458
leases: []
alarms: []
metadata:
  kept-1: '{"zone":"a"}'
membership:
- cluster 5e1404b90f2f4c53
- desired orders-0 learner=false
- desired orders-1 learner=false
- desired orders-2 learner=false
- member orders-0 id=60d062adb5cd6c84 learner=false
- member orders-1 id=6d5477166b82f96e learner=false
- member orders-2 id=1277f44e6efaf1c1 learner=false
- removed 615efc9965b2e66a
application: []
