revision: 43
keys:
- \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
- \x00\xff\x802/\n=\xff\x00\xfe create=30 mod=30 version=1 lease=0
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
- 2/a=2 create=23 mod=31 version=3 lease=0
- 2/a/CREATE=true create=35 mod=35 version=1 lease=0
- 2/a/LEASE=true create=35 mod=35 version=1 lease=0
- 2/a/MOD=false create=35 mod=35 version=1 lease=0
- 2/a/VALUE=true create=35 mod=35 version=1 lease=0
- 2/a/VERSION=true create=35 mod=35 version=1 lease=0
- 2/empty= create=25 mod=25 version=1 lease=0
- 2/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000002 create=37 mod=38 version=2 lease=0
- 2/large/CREATE=true create=39 mod=39 version=1 lease=0
- 2/large/LEASE=true create=39 mod=39 version=1 lease=0
- 2/large/MOD=false create=39 mod=39 version=1 lease=0
- 2/large/VALUE=true create=39 mod=39 version=1 lease=0
- 2/large/VERSION=false create=39 mod=39 version=1 lease=0
- 2/leased=2 create=40 mod=42 version=2 lease=21
- 2/txn=1 create=36 mod=36 version=1 lease=0
- shared=2 create=8 mod=29 version=2 lease=0
history:
  33:
  - 1/a/CREATE=true create=14 mod=14 version=1 lease=0
  - 1/a/LEASE=true create=14 mod=14 version=1 lease=0
  - 1/a/MOD=false create=14 mod=14 version=1 lease=0
  - 1/a/VALUE=true create=14 mod=14 version=1 lease=0
  - 1/a/VERSION=true create=14 mod=14 version=1 lease=0
  - 1/a=2 create=2 mod=10 version=3 lease=0
  - 1/empty= create=4 mod=4 version=1 lease=0
  - 1/large/CREATE=true create=18 mod=18 version=1 lease=0
  - 1/large/LEASE=true create=18 mod=18 version=1 lease=0
  - 1/large/MOD=false create=18 mod=18 version=1 lease=0
  - 1/large/VALUE=true create=18 mod=18 version=1 lease=0
  - 1/large/VERSION=false create=18 mod=18 version=1 lease=0
  - 1/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000001 create=16 mod=17 version=2 lease=0
  - 1/leased=2 create=19 mod=21 version=2 lease=11
  - 1/txn=1 create=15 mod=15 version=1 lease=0
  - 2/a=2 create=23 mod=31 version=3 lease=0
  - 2/again=2 create=33 mod=33 version=1 lease=0
  - 2/dir/1=1 create=27 mod=27 version=1 lease=0
  - 2/dir/2=2 create=28 mod=28 version=1 lease=0
  - 2/empty= create=25 mod=25 version=1 lease=0
  - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
  - \x00\xff\x802/\n=\xff\x00\xfe create=30 mod=30 version=1 lease=0
  - shared=2 create=8 mod=29 version=2 lease=0
  34:
  - 2/dir/1 deleted
  - 2/dir/2 deleted
  35:
  - 2/a/CREATE=true create=35 mod=35 version=1 lease=0
  - 2/a/LEASE=true create=35 mod=35 version=1 lease=0
  - 2/a/MOD=false create=35 mod=35 version=1 lease=0
  - 2/a/VALUE=true create=35 mod=35 version=1 lease=0
  - 2/a/VERSION=true create=35 mod=35 version=1 lease=0
  36:
  - 2/again deleted
  - 2/txn=1 create=36 mod=36 version=1 lease=0
  37:
  - 2/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000002 create=37 mod=37 version=1 lease=0
  38:
  - 2/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000002 create=37 mod=38 version=2 lease=0
  39:
  - 2/large/CREATE=true create=39 mod=39 version=1 lease=0
  - 2/large/LEASE=true create=39 mod=39 version=1 lease=0
  - 2/large/MOD=false create=39 mod=39 version=1 lease=0
  - 2/large/VALUE=true create=39 mod=39 version=1 lease=0
  - 2/large/VERSION=false create=39 mod=39 version=1 lease=0
  40:
  - 2/leased=1 create=40 mod=40 version=1 lease=21
  41:
  - 2/revoked=1 create=41 mod=41 version=1 lease=22
  42:
  - 2/leased=2 create=40 mod=42 version=2 lease=21
  43:
  - 2/revoked deleted
hash: 631822828
leases:
- 11 ttl=86411 keys=1/leased
- 21 ttl=86421 keys=2/leased
alarms:
- NOSPACE member=a2
- CORRUPT member=a3
metadata:
  kept-1: '{"zone":"a"}'
  kept-2: '{"zone":"a"}'
membership:
- cluster 64265ac5b1ad7e31
- desired orders-0 learner=false
- desired orders-1 learner=false
- desired orders-2 learner=false
- desired orders-3 learner=true
- member orders-0 id=520cddc1067baf61 learner=false
- member orders-1 id=627690e9627f023c learner=false
- member orders-2 id=40f5e132583d90df learner=false
- removed 2625ad2ffb2506a2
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
- saved-in-wal-0
- saved-in-wal-1
- saved-in-wal-2
- saved-in-wal-3
- after-saved-in-wal-0
- stamped-saved-in-wal-0 time=1799535020311 seed=5356101190563854233
users:
- enabled=true revision=38
- role reader-1 READ 1/..10
- role reader-1 READWRITE both..
- role reader-1 WRITE shared..
- role reader-2 READ 2/..20
- role reader-2 READWRITE both..
- role reader-2 WRITE shared..
- user certified-1 roles=reader-1 cannot log in
- user certified-2 roles=reader-2 cannot log in
- user reader-1 roles=reader-1 reads=1/a,both
- user reader-2 roles=reader-2 reads=2/a,both
- user root roles=root reads=1/a,2/a,both,revoked,shared
