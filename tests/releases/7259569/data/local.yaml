revision: 29
keys:
- \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
- \x00\xff\x802/\n=\xff\x00\xfe create=23 mod=23 version=1 lease=0
- 1/a=2 create=2 mod=10 version=3 lease=0
- 1/a/CREATE=true create=14 mod=14 version=1 lease=0
- 1/a/LEASE=true create=14 mod=14 version=1 lease=0
- 1/a/MOD=false create=14 mod=14 version=1 lease=0
- 1/a/VALUE=true create=14 mod=14 version=1 lease=0
- 1/a/VERSION=true create=14 mod=14 version=1 lease=0
- 1/empty= create=4 mod=4 version=1 lease=0
- 1/txn=1 create=15 mod=15 version=1 lease=0
- 2/a=2 create=16 mod=24 version=3 lease=0
- 2/a/CREATE=true create=28 mod=28 version=1 lease=0
- 2/a/LEASE=true create=28 mod=28 version=1 lease=0
- 2/a/MOD=false create=28 mod=28 version=1 lease=0
- 2/a/VALUE=true create=28 mod=28 version=1 lease=0
- 2/a/VERSION=true create=28 mod=28 version=1 lease=0
- 2/empty= create=18 mod=18 version=1 lease=0
- 2/txn=1 create=29 mod=29 version=1 lease=0
- shared=2 create=8 mod=22 version=2 lease=0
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
  - 2/a=1 create=16 mod=16 version=1 lease=0
  17:
  - 2/a=2 create=16 mod=17 version=2 lease=0
  18:
  - 2/empty= create=18 mod=18 version=1 lease=0
  19:
  - 2/again=1 create=19 mod=19 version=1 lease=0
  20:
  - 2/dir/1=1 create=20 mod=20 version=1 lease=0
  21:
  - 2/dir/2=2 create=21 mod=21 version=1 lease=0
  22:
  - shared=2 create=8 mod=22 version=2 lease=0
  23:
  - \x00\xff\x802/\n=\xff\x00\xfe create=23 mod=23 version=1 lease=0
  24:
  - 2/a=2 create=16 mod=24 version=3 lease=0
  25:
  - 2/again deleted
  26:
  - 2/again=2 create=26 mod=26 version=1 lease=0
  27:
  - 2/dir/1 deleted
  - 2/dir/2 deleted
  28:
  - 2/a/CREATE=true create=28 mod=28 version=1 lease=0
  - 2/a/LEASE=true create=28 mod=28 version=1 lease=0
  - 2/a/MOD=false create=28 mod=28 version=1 lease=0
  - 2/a/VALUE=true create=28 mod=28 version=1 lease=0
  - 2/a/VERSION=true create=28 mod=28 version=1 lease=0
  29:
  - 2/again deleted
  - 2/txn=1 create=29 mod=29 version=1 lease=0
hash: 4051171366
leases: []
alarms: []
metadata: {}
membership:
- cluster 2decec7b8e50329
- member orders-0 id=3ce96467c8207aa3 learner=false
- member orders-1 id=431b9445cf9e7266 learner=false
- member orders-2 id=6bef41c865852cd9 learner=false
application: []
