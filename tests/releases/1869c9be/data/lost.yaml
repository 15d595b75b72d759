revision: 34
keys:
- \x00\xff\x801/\n=\xff\x00\xfe create=17 mod=17 version=1 lease=0
- 1/a=2 create=10 mod=18 version=3 lease=0
- 1/a/CREATE=true create=22 mod=22 version=1 lease=0
- 1/a/LEASE=true create=22 mod=22 version=1 lease=0
- 1/a/MOD=false create=22 mod=22 version=1 lease=0
- 1/a/VALUE=true create=22 mod=22 version=1 lease=0
- 1/a/VERSION=true create=22 mod=22 version=1 lease=0
- 1/empty= create=12 mod=12 version=1 lease=0
- 1/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000001 create=24 mod=25 version=2 lease=0
- 1/large/CREATE=true create=26 mod=26 version=1 lease=0
- 1/large/LEASE=true create=26 mod=26 version=1 lease=0
- 1/large/MOD=false create=26 mod=26 version=1 lease=0
- 1/large/VALUE=true create=26 mod=26 version=1 lease=0
- 1/large/VERSION=false create=26 mod=26 version=1 lease=0
- 1/leased=2 create=27 mod=29 version=2 lease=11
- 1/txn=1 create=23 mod=23 version=1 lease=0
- after=the compaction create=6 mod=34 version=4 lease=0
- large/001=<000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001> create=3 mod=3 version=1 lease=0
- large/002=<000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002> create=4 mod=4 version=1 lease=0
- large/003=<000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003> create=5 mod=5 version=1 lease=0
- large/005=<000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005> create=8 mod=8 version=1 lease=0
- shared=1 create=16 mod=16 version=1 lease=0
history:
  33:
  - 1/a/CREATE=true create=22 mod=22 version=1 lease=0
  - 1/a/LEASE=true create=22 mod=22 version=1 lease=0
  - 1/a/MOD=false create=22 mod=22 version=1 lease=0
  - 1/a/VALUE=true create=22 mod=22 version=1 lease=0
  - 1/a/VERSION=true create=22 mod=22 version=1 lease=0
  - 1/a=2 create=10 mod=18 version=3 lease=0
  - 1/empty= create=12 mod=12 version=1 lease=0
  - 1/large/CREATE=true create=26 mod=26 version=1 lease=0
  - 1/large/LEASE=true create=26 mod=26 version=1 lease=0
  - 1/large/MOD=false create=26 mod=26 version=1 lease=0
  - 1/large/VALUE=true create=26 mod=26 version=1 lease=0
  - 1/large/VERSION=false create=26 mod=26 version=1 lease=0
  - 1/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000001 create=24 mod=25 version=2 lease=0
  - 1/leased=2 create=27 mod=29 version=2 lease=11
  - 1/txn=1 create=23 mod=23 version=1 lease=0
  - \x00\xff\x801/\n=\xff\x00\xfe create=17 mod=17 version=1 lease=0
  - after=the deletion create=6 mod=33 version=3 lease=0
  - large/001=<000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001><000001> create=3 mod=3 version=1 lease=0
  - large/002=<000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002><000002> create=4 mod=4 version=1 lease=0
  - large/003=<000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003><000003> create=5 mod=5 version=1 lease=0
  - large/005=<000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005><000005> create=8 mod=8 version=1 lease=0
  - shared=1 create=16 mod=16 version=1 lease=0
  34:
  - after=the compaction create=6 mod=34 version=4 lease=0
hash: 3502170487
leases:
- 11 ttl=86411 keys=1/leased
alarms: []
metadata:
  kept-1: '{"zone":"a"}'
membership:
- cluster 6a3c870391054890
- member orders-0 id=6d04b1247363d5ca learner=false
application:
- unversioned-0
- before-1-0
- before-1-1
- before-1-2
- before-1-3
- before-1-4
- before-1-5
- before-1-6
- before-1-7
- after-1-0 version=1
- before-2-0 version=1
- before-2-1 version=1
- before-2-2 version=1
- before-2-3 version=1
- before-2-4 version=1
- before-2-5 version=1
- before-2-6 version=1
- before-2-7 version=1
- after-2-0 version=2
- version 2
users: []
