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
history: {}
hash: 3649693913
leases:
- 11 ttl=86411 keys=1/leased
alarms: []
metadata:
  kept-1: '{"zone":"a"}'
membership:
- cluster 2cf5651116935482
- member orders-0 id=21d9dc2a91dea4ed learner=false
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
- version 1
users:
- enabled=true revision=20
- role reader-1 READ 1/..10
- role reader-1 READWRITE both..
- role reader-1 WRITE shared..
- user certified-1 roles=reader-1 cannot log in
- user reader-1 roles=reader-1 reads=1/a,both
- user root roles=root reads=1/a,2/a,both,revoked,shared
