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
  1: []
  2:
  - 1/a=1 create=2 mod=2 version=1 lease=0
  3:
  - 1/a=2 create=2 mod=3 version=2 lease=0
  4:
  - 1/empty= create=4 mod=4 version=1 lease=0
  5:
  - 1/again=1 create=5 mod=5 version=1 lease=0
  6:
  - 1/dir/1=1 create=6 mod=6 version=1 lease=0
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
  23:
  - 2/a=1 create=23 mod=23 version=1 lease=0
  24:
  - 2/a=2 create=23 mod=24 version=2 lease=0
  25:
  - 2/empty= create=25 mod=25 version=1 lease=0
  26:
  - 2/again=1 create=26 mod=26 version=1 lease=0
  27:
  - 2/dir/1=1 create=27 mod=27 version=1 lease=0
  28:
  - 2/dir/2=2 create=28 mod=28 version=1 lease=0
  29:
  - shared=2 create=8 mod=29 version=2 lease=0
  30:
  - \x00\xff\x802/\n=\xff\x00\xfe create=30 mod=30 version=1 lease=0
  31:
  - 2/a=2 create=23 mod=31 version=3 lease=0
  32:
  - 2/again deleted
  33:
  - 2/again=2 create=33 mod=33 version=1 lease=0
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
alarms: []
metadata: {}
membership:
- cluster f67f5c4f582cd920
- member orders-0 id=3ce75b25828e225e learner=false
- member orders-1 id=388c2c0c3608f345 learner=false
- member orders-2 id=443ea07bc23ce67c learner=false
application: []
users: []
