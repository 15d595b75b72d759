revision: 37
keys:
- \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
- \x00\xff\x802/\n=\xff\x00\xfe create=27 mod=27 version=1 lease=0
- 1/a=2 create=2 mod=10 version=3 lease=0
- 1/a/CREATE=true create=14 mod=14 version=1 lease=0
- 1/a/LEASE=true create=14 mod=14 version=1 lease=0
- 1/a/MOD=false create=14 mod=14 version=1 lease=0
- 1/a/VALUE=true create=14 mod=14 version=1 lease=0
- 1/a/VERSION=true create=14 mod=14 version=1 lease=0
- 1/empty= create=4 mod=4 version=1 lease=0
- 1/leased=2 create=16 mod=18 version=2 lease=11
- 1/txn=1 create=15 mod=15 version=1 lease=0
- 2/a=2 create=20 mod=28 version=3 lease=0
- 2/a/CREATE=true create=32 mod=32 version=1 lease=0
- 2/a/LEASE=true create=32 mod=32 version=1 lease=0
- 2/a/MOD=false create=32 mod=32 version=1 lease=0
- 2/a/VALUE=true create=32 mod=32 version=1 lease=0
- 2/a/VERSION=true create=32 mod=32 version=1 lease=0
- 2/empty= create=22 mod=22 version=1 lease=0
- 2/leased=2 create=34 mod=36 version=2 lease=21
- 2/txn=1 create=33 mod=33 version=1 lease=0
- shared=2 create=8 mod=26 version=2 lease=0
history:
  11:
  - 1/a=2 create=2 mod=10 version=3 lease=0
  - 1/dir/1=1 create=6 mod=6 version=1 lease=0
  - 1/dir/2=2 create=7 mod=7 version=1 lease=0
  - 1/empty= create=4 mod=4 version=1 lease=0
  - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
  - shared=1 create=8 mod=8 version=1 lease=0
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
  - 1/leased=1 create=16 mod=16 version=1 lease=11
  17:
  - 1/revoked=1 create=17 mod=17 version=1 lease=12
  18:
  - 1/leased=2 create=16 mod=18 version=2 lease=11
  19:
  - 1/revoked deleted
  20:
  - 2/a=1 create=20 mod=20 version=1 lease=0
  21:
  - 2/a=2 create=20 mod=21 version=2 lease=0
  22:
  - 2/empty= create=22 mod=22 version=1 lease=0
  23:
  - 2/again=1 create=23 mod=23 version=1 lease=0
  24:
  - 2/dir/1=1 create=24 mod=24 version=1 lease=0
  25:
  - 2/dir/2=2 create=25 mod=25 version=1 lease=0
  26:
  - shared=2 create=8 mod=26 version=2 lease=0
  27:
  - \x00\xff\x802/\n=\xff\x00\xfe create=27 mod=27 version=1 lease=0
  28:
  - 2/a=2 create=20 mod=28 version=3 lease=0
  29:
  - 2/again deleted
  30:
  - 2/again=2 create=30 mod=30 version=1 lease=0
  31:
  - 2/dir/1 deleted
  - 2/dir/2 deleted
  32:
  - 2/a/CREATE=true create=32 mod=32 version=1 lease=0
  - 2/a/LEASE=true create=32 mod=32 version=1 lease=0
  - 2/a/MOD=false create=32 mod=32 version=1 lease=0
  - 2/a/VALUE=true create=32 mod=32 version=1 lease=0
  - 2/a/VERSION=true create=32 mod=32 version=1 lease=0
  33:
  - 2/again deleted
  - 2/txn=1 create=33 mod=33 version=1 lease=0
  34:
  - 2/leased=1 create=34 mod=34 version=1 lease=21
  35:
  - 2/revoked=1 create=35 mod=35 version=1 lease=22
  36:
  - 2/leased=2 create=34 mod=36 version=2 lease=21
  37:
  - 2/revoked deleted
hash: 2081293733
leases:
- 11 ttl=86411 keys=1/leased
- 21 ttl=86421 keys=2/leased
alarms: []
metadata:
  kept-1: '{"zone":"a"}'
  kept-2: '{"zone":"a"}'
membership:
- cluster 29cbfebf768e665b
- desired orders-0 learner=false
- desired orders-1 learner=false
- desired orders-2 learner=false
- desired orders-3 learner=true
- member orders-0 id=3a0b3f923e51b968 learner=false
- member orders-1 id=558e166744b5b86e learner=false
- member orders-2 id=1658839b7d669e54 learner=false
- removed 55b2bf3dce235c40
- removed f931ced52b05a74
application:
- saved-0
- saved-1
- saved-2
- saved-3
- after-saved-0
- unsaved-0
- unsaved-1
- unsaved-2
- unsaved-3
- saved-in-wal-0
- saved-in-wal-1
- saved-in-wal-2
- saved-in-wal-3
- after-saved-in-wal-0
