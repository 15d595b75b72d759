revision: 22
keys:
- \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
- 1/a=2 create=2 mod=10 version=3 lease=0
- 1/a/CREATE=true create=14 mod=14 version=1 lease=0
- 1/a/LEASE=true create=14 mod=14 version=1 lease=0
- 1/a/MOD=false create=14 mod=14 version=1 lease=0
- 1/a/VALUE=true create=14 mod=14 version=1 lease=0
- 1/a/VERSION=true create=14 mod=14 version=1 lease=0
- 1/empty= create=4 mod=4 version=1 lease=0
- 1/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000001 create=16 mod=17 version=2 lease=0
- 1/large/CREATE=true create=18 mod=18 version=1 lease=0
- 1/large/LEASE=true create=18 mod=18 version=1 lease=0
- 1/large/MOD=false create=18 mod=18 version=1 lease=0
- 1/large/VALUE=true create=18 mod=18 version=1 lease=0
- 1/large/VERSION=false create=18 mod=18 version=1 lease=0
- 1/leased=2 create=19 mod=21 version=2 lease=11
- 1/txn=1 create=15 mod=15 version=1 lease=0
- shared=1 create=8 mod=8 version=1 lease=0
history:
  12:
  - 1/a=2 create=2 mod=10 version=3 lease=0
  - 1/again=2 create=12 mod=12 version=1 lease=0
  - 1/dir/1=1 create=6 mod=6 version=1 lease=0
  - 1/dir/2=2 create=7 mod=7 version=1 lease=0
  - 1/empty= create=4 mod=4 version=1 lease=0
  - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
  - shared=1 create=8 mod=8 version=1 lease=0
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
  16:
  - 1/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000001 create=16 mod=16 version=1 lease=0
  17:
  - 1/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000001 create=16 mod=17 version=2 lease=0
  18:
  - 1/large/CREATE=true create=18 mod=18 version=1 lease=0
  - 1/large/LEASE=true create=18 mod=18 version=1 lease=0
  - 1/large/MOD=false create=18 mod=18 version=1 lease=0
  - 1/large/VALUE=true create=18 mod=18 version=1 lease=0
  - 1/large/VERSION=false create=18 mod=18 version=1 lease=0
  19:
  - 1/leased=1 create=19 mod=19 version=1 lease=11
  20:
  - 1/revoked=1 create=20 mod=20 version=1 lease=12
  21:
  - 1/leased=2 create=19 mod=21 version=2 lease=11
  22:
  - 1/revoked deleted
hash: 3649693913
leases:
- 11 ttl=86411 keys=1/leased
alarms:
- NOSPACE member=a1
metadata:
  kept-1: '{"zone":"a"}'
membership:
- cluster 64265ac5b1ad7e31
- desired orders-0 learner=false
- desired orders-1 learner=false
- desired orders-2 learner=false
- member orders-0 id=520cddc1067baf61 learner=false
- member orders-1 id=2625ad2ffb2506a2 learner=false
- member orders-2 id=40f5e132583d90df learner=false
- removed 36c4a8429c2a4954
application:
- saved-0
- saved-1
- saved-2
- saved-3
- after-saved-0
- stamped-saved-0 time=1799535003749 seed=12551814433666312418
- unsaved-0
- unsaved-1
- unsaved-2
- unsaved-3
users:
- enabled=true revision=20
- role reader-1 READ 1/..10
- role reader-1 READWRITE both..
- role reader-1 WRITE shared..
- user certified-1 roles=reader-1 cannot log in
- user reader-1 roles=reader-1 reads=1/a,both
- user root roles=root reads=1/a,2/a,both,revoked,shared
