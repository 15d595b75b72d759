points:
  ? --key=shop/orders/6c3c5753b3eeb665/scheduled/20270105T141905Z-base-2719392767.sha256-d7ed77fe4789de3aac9aaff1c0841e4d.site-main.db --identity=key0
  : revision: 1799158745504994
    keys:
    - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
    - \x00\xff\x802/\n=\xff\x00\xfe create=32 mod=32 version=1 lease=0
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
    - 2/a=2 create=25 mod=33 version=3 lease=0
    - 2/a/CREATE=true create=37 mod=37 version=1 lease=0
    - 2/a/LEASE=true create=37 mod=37 version=1 lease=0
    - 2/a/MOD=false create=37 mod=37 version=1 lease=0
    - 2/a/VALUE=true create=37 mod=37 version=1 lease=0
    - 2/a/VERSION=true create=37 mod=37 version=1 lease=0
    - 2/empty= create=27 mod=27 version=1 lease=0
    - 2/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000002 create=39 mod=40 version=2 lease=0
    - 2/large/CREATE=true create=41 mod=41 version=1 lease=0
    - 2/large/LEASE=true create=41 mod=41 version=1 lease=0
    - 2/large/MOD=false create=41 mod=41 version=1 lease=0
    - 2/large/VALUE=true create=41 mod=41 version=1 lease=0
    - 2/large/VERSION=false create=41 mod=41 version=1 lease=0
    - 2/leased=2 create=42 mod=44 version=2 lease=21
    - 2/txn=1 create=38 mod=38 version=1 lease=0
    - auth=disabled create=23 mod=23 version=1 lease=0
    - before=the time create=24 mod=24 version=1 lease=0
    - shared=2 create=8 mod=31 version=2 lease=0
    history: {}
    hash: 1742905066
    leases:
    - 11 ttl=86411 keys=1/leased
    - 21 ttl=86421 keys=2/leased
    alarms: []
    metadata:
      kept-1: '{"zone":"a"}'
      kept-2: '{"zone":"a"}'
    membership:
    - cluster 6c3c5753b3eeb665
    - member orders-0 id=4eef59084e17fc06 learner=false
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
    users:
    - enabled=false revision=21
    - role reader-1 READ 1/..10
    - role reader-1 READWRITE both..
    - role reader-1 WRITE shared..
    - user certified-1 roles=reader-1 cannot log in
    - user reader-1 roles=reader-1 cannot log in
    - user root roles=root cannot log in
  --latest=shop/orders --identity=key0:
    revision: 1799158745505015
    keys:
    - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
    - \x00\xff\x802/\n=\xff\x00\xfe create=32 mod=32 version=1 lease=0
    - \x00\xff\x803/\n=\xff\x00\xfe create=1799158745505002 mod=1799158745505002 version=1 lease=0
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
    - 2/a=2 create=25 mod=33 version=3 lease=0
    - 2/a/CREATE=true create=37 mod=37 version=1 lease=0
    - 2/a/LEASE=true create=37 mod=37 version=1 lease=0
    - 2/a/MOD=false create=37 mod=37 version=1 lease=0
    - 2/a/VALUE=true create=37 mod=37 version=1 lease=0
    - 2/a/VERSION=true create=37 mod=37 version=1 lease=0
    - 2/empty= create=27 mod=27 version=1 lease=0
    - 2/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000002 create=39 mod=40 version=2 lease=0
    - 2/large/CREATE=true create=41 mod=41 version=1 lease=0
    - 2/large/LEASE=true create=41 mod=41 version=1 lease=0
    - 2/large/MOD=false create=41 mod=41 version=1 lease=0
    - 2/large/VALUE=true create=41 mod=41 version=1 lease=0
    - 2/large/VERSION=false create=41 mod=41 version=1 lease=0
    - 2/leased=2 create=42 mod=44 version=2 lease=21
    - 2/txn=1 create=38 mod=38 version=1 lease=0
    - 3/a=2 create=1799158745504995 mod=1799158745505003 version=3 lease=0
    - 3/a/CREATE=true create=1799158745505007 mod=1799158745505007 version=1 lease=0
    - 3/a/LEASE=true create=1799158745505007 mod=1799158745505007 version=1 lease=0
    - 3/a/MOD=false create=1799158745505007 mod=1799158745505007 version=1 lease=0
    - 3/a/VALUE=true create=1799158745505007 mod=1799158745505007 version=1 lease=0
    - 3/a/VERSION=true create=1799158745505007 mod=1799158745505007 version=1 lease=0
    - 3/empty= create=1799158745504997 mod=1799158745504997 version=1 lease=0
    - 3/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000003 create=1799158745505009 mod=1799158745505010 version=2 lease=0
    - 3/large/CREATE=true create=1799158745505011 mod=1799158745505011 version=1 lease=0
    - 3/large/LEASE=true create=1799158745505011 mod=1799158745505011 version=1 lease=0
    - 3/large/MOD=false create=1799158745505011 mod=1799158745505011 version=1 lease=0
    - 3/large/VALUE=true create=1799158745505011 mod=1799158745505011 version=1 lease=0
    - 3/large/VERSION=false create=1799158745505011 mod=1799158745505011 version=1 lease=0
    - 3/leased=2 create=1799158745505012 mod=1799158745505014 version=2 lease=31
    - 3/txn=1 create=1799158745505008 mod=1799158745505008 version=1 lease=0
    - auth=disabled create=23 mod=23 version=1 lease=0
    - before=the time create=24 mod=24 version=1 lease=0
    - shared=3 create=8 mod=1799158745505001 version=3 lease=0
    history: {}
    hash: 4285224495
    leases:
    - 11 ttl=86411 keys=1/leased
    - 21 ttl=86421 keys=2/leased
    - 31 ttl=86431 keys=3/leased
    alarms: []
    metadata:
      kept-1: '{"zone":"a"}'
      kept-2: '{"zone":"a"}'
      kept-3: '{"zone":"a"}'
    membership:
    - cluster 6c3c5753b3eeb665
    - member orders-0 id=4eef59084e17fc06 learner=false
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
    - restored-0 version=2
    - version 2
    users:
    - enabled=false revision=21
    - role reader-1 READ 1/..10
    - role reader-1 READWRITE both..
    - role reader-1 WRITE shared..
    - user certified-1 roles=reader-1 cannot log in
    - user reader-1 roles=reader-1 cannot log in
    - user root roles=root cannot log in
  --latest=shop/orders --to-revision=22 --cluster-ids=045b4d2e0b44a919:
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
    - cluster 45b4d2e0b44a919
    - member orders-0 id=748791aea9304fac learner=false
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
  --latest=shop/orders --to-time=2027-01-05T14:18:53.618Z:
    revision: 24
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
    - auth=disabled create=23 mod=23 version=1 lease=0
    - before=the time create=24 mod=24 version=1 lease=0
    - shared=1 create=8 mod=8 version=1 lease=0
    history: {}
    hash: 4205853889
    leases:
    - 11 ttl=86411 keys=1/leased
    alarms: []
    metadata:
      kept-1: '{"zone":"a"}'
    membership:
    - cluster 45b4d2e0b44a919
    - member orders-0 id=748791aea9304fac learner=false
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
    users:
    - enabled=false revision=21
    - role reader-1 READ 1/..10
    - role reader-1 READWRITE both..
    - role reader-1 WRITE shared..
    - user certified-1 roles=reader-1 cannot log in
    - user reader-1 roles=reader-1 cannot log in
    - user root roles=root cannot log in
  --latest=shop/orders/045b4d2e0b44a919:
    revision: 45
    keys:
    - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
    - \x00\xff\x802/\n=\xff\x00\xfe create=32 mod=32 version=1 lease=0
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
    - 2/a=2 create=25 mod=33 version=3 lease=0
    - 2/a/CREATE=true create=37 mod=37 version=1 lease=0
    - 2/a/LEASE=true create=37 mod=37 version=1 lease=0
    - 2/a/MOD=false create=37 mod=37 version=1 lease=0
    - 2/a/VALUE=true create=37 mod=37 version=1 lease=0
    - 2/a/VERSION=true create=37 mod=37 version=1 lease=0
    - 2/empty= create=27 mod=27 version=1 lease=0
    - 2/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000002 create=39 mod=40 version=2 lease=0
    - 2/large/CREATE=true create=41 mod=41 version=1 lease=0
    - 2/large/LEASE=true create=41 mod=41 version=1 lease=0
    - 2/large/MOD=false create=41 mod=41 version=1 lease=0
    - 2/large/VALUE=true create=41 mod=41 version=1 lease=0
    - 2/large/VERSION=false create=41 mod=41 version=1 lease=0
    - 2/leased=2 create=42 mod=44 version=2 lease=21
    - 2/txn=1 create=38 mod=38 version=1 lease=0
    - auth=disabled create=23 mod=23 version=1 lease=0
    - before=the time create=24 mod=24 version=1 lease=0
    - shared=2 create=8 mod=31 version=2 lease=0
    history: {}
    hash: 1742905066
    leases:
    - 11 ttl=86411 keys=1/leased
    - 21 ttl=86421 keys=2/leased
    alarms: []
    metadata:
      kept-1: '{"zone":"a"}'
      kept-2: '{"zone":"a"}'
    membership:
    - cluster 45b4d2e0b44a919
    - member orders-0 id=748791aea9304fac learner=false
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
    users:
    - enabled=false revision=21
    - role reader-1 READ 1/..10
    - role reader-1 READWRITE both..
    - role reader-1 WRITE shared..
    - user certified-1 roles=reader-1 cannot log in
    - user reader-1 roles=reader-1 cannot log in
    - user root roles=root cannot log in
outputs:
  backup extract --identity=key0 --prefix=2/ -o json: |
    {"keys":15,"revision":1799158745505015,"time":"2027-01-05T14:19:05.884Z"}
    {"key":"2/a","value":"2"}
    {"key":"2/a/CREATE","value":"true"}
    {"key":"2/a/LEASE","value":"true"}
    {"key":"2/a/MOD","value":"false"}
    {"key":"2/a/VALUE","value":"true"}
    {"key":"2/a/VERSION","value":"true"}
    {"key":"2/empty","value":""}
    {"key":"2/large","value":"0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000002"}
    {"key":"2/large/CREATE","value":"true"}
    {"key":"2/large/LEASE","value":"true"}
    {"key":"2/large/MOD","value":"false"}
    {"key":"2/large/VALUE","value":"true"}
    {"key":"2/large/VERSION","value":"false"}
    {"key":"2/leased","lease":"0000000000000015","value":"2"}
    {"key":"2/txn","value":"1"}
  backup list --archive -o json: |
    [
      {
        "current": true,
        "folder": "shop/orders/6c3c5753b3eeb665",
        "from": "2027-01-05T14:19:05.671Z",
        "from_revision": 1799158745504994,
        "parent": "045b4d2e0b44a919",
        "to": "2027-01-05T14:19:05.884Z",
        "to_revision": 1799158745505015
      },
      {
        "current": false,
        "folder": "shop/orders/045b4d2e0b44a919",
        "from": "2027-01-05T14:18:45.317Z",
        "from_revision": 1,
        "parent": null,
        "to": "2027-01-05T14:18:59.504Z",
        "to_revision": 45
      }
    ]
  backup list -o json: |
    [
      {
        "bytes": 74088,
        "key": "shop/orders/6c3c5753b3eeb665/scheduled/20270105T141905Z-base-2719392767.sha256-d7ed77fe4789de3aac9aaff1c0841e4d.site-main.db",
        "taken": "2027-01-05T14:19:05Z"
      },
      {
        "bytes": 73760,
        "key": "shop/orders/045b4d2e0b44a919/requested/20270105T141851Z-base-1014555038.site-main.db",
        "taken": "2027-01-05T14:18:51Z"
      },
      {
        "bytes": 65568,
        "key": "shop/orders/045b4d2e0b44a919/requested/20270105T141845Z-base-1625929279.site-main.db",
        "taken": "2027-01-05T14:18:45Z"
      }
    ]
  backup log --identity=key0 -o json: |
    {"action":"app-version","count":1,"revision":1,"subject":"","time":"2027-01-05T14:18:45.383Z","user":""}
    {"action":"command","command":1,"count":1,"revision":1,"subject":"","time":"2027-01-05T14:18:45.466Z","user":""}
    {"action":"command","command":2,"count":8,"revision":1,"subject":"","time":"2027-01-05T14:18:46.464Z","user":""}
    {"action":"app-version","command":10,"count":1,"revision":1,"subject":"","time":"2027-01-05T14:18:48.468Z","user":""}
    {"action":"command","command":11,"count":1,"revision":1,"subject":"","time":"2027-01-05T14:18:48.468Z","user":""}
    {"action":"user-add","count":1,"revision":1,"subject":"root","time":"2027-01-05T14:18:48.468Z","user":""}
    {"action":"user-grant","count":1,"revision":1,"subject":"root","time":"2027-01-05T14:18:48.468Z","user":""}
    {"action":"auth-enable","count":1,"revision":1,"subject":"","time":"2027-01-05T14:18:48.468Z","user":""}
    {"action":"user-add","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"role-add","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"user-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"user-add","count":1,"revision":1,"subject":"removed-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"role-add","count":1,"revision":1,"subject":"removed-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"user-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"user-add","count":1,"revision":1,"subject":"certified-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"user-grant","count":1,"revision":1,"subject":"certified-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"user-passwd","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"role-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"role-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"role-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"role-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"role-revoke","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"user-revoke","count":1,"revision":1,"subject":"reader-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"role-delete","count":1,"revision":1,"subject":"removed-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"user-delete","count":1,"revision":1,"subject":"removed-1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":2,"subject":"1/a","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":3,"subject":"1/a","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":4,"subject":"1/empty","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":5,"subject":"1/again","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":6,"subject":"1/dir/1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":7,"subject":"1/dir/2","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":8,"subject":"shared","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":9,"subject_base64":"AP+AMS8K","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":10,"subject":"1/a","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"delete","count":1,"revision":11,"subject":"1/again","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":12,"subject":"1/again","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"delete","count":2,"revision":13,"subject":"1/dir/1","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":5,"revision":14,"subject":"1/a/VERSION","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":15,"subject":"1/txn","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"delete","count":1,"revision":15,"subject":"1/again","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":16,"subject":"1/large","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":17,"subject":"1/large","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":5,"revision":18,"subject":"1/large/VERSION","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"lease-grant","count":1,"revision":18,"subject":"000000000000000b","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":19,"subject":"1/leased","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"lease-grant","count":1,"revision":19,"subject":"000000000000000c","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":20,"subject":"1/revoked","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":21,"subject":"1/leased","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"lease-revoke","count":1,"revision":22,"subject":"000000000000000c","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"delete","count":1,"revision":22,"subject":"1/revoked","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"auth-disable","count":1,"revision":22,"subject":"","time":"2027-01-05T14:18:48.468Z","user":"root"}
    {"action":"put","count":1,"revision":23,"subject":"auth","time":"2027-01-05T14:18:48.468Z","user":""}
    {"action":"command","command":12,"count":8,"revision":23,"subject":"","time":"2027-01-05T14:18:52.370Z","user":""}
    {"action":"app-version","command":20,"count":1,"revision":23,"subject":"","time":"2027-01-05T14:18:53.618Z","user":""}
    {"action":"command","command":21,"count":1,"revision":23,"subject":"","time":"2027-01-05T14:18:53.618Z","user":""}
    {"action":"put","count":1,"revision":24,"subject":"before","time":"2027-01-05T14:18:53.618Z","user":""}
    {"action":"put","count":1,"revision":25,"subject":"2/a","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":26,"subject":"2/a","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":27,"subject":"2/empty","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":28,"subject":"2/again","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":29,"subject":"2/dir/1","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":30,"subject":"2/dir/2","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":31,"subject":"shared","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":32,"subject_base64":"AP+AMi8K","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":33,"subject":"2/a","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"delete","count":1,"revision":34,"subject":"2/again","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":35,"subject":"2/again","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"delete","count":2,"revision":36,"subject":"2/dir/1","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":5,"revision":37,"subject":"2/a/VERSION","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":38,"subject":"2/txn","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"delete","count":1,"revision":38,"subject":"2/again","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":39,"subject":"2/large","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":40,"subject":"2/large","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":5,"revision":41,"subject":"2/large/VERSION","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"lease-grant","count":1,"revision":41,"subject":"0000000000000015","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":42,"subject":"2/leased","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"lease-grant","count":1,"revision":42,"subject":"0000000000000016","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":43,"subject":"2/revoked","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"put","count":1,"revision":44,"subject":"2/leased","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"lease-revoke","count":1,"revision":45,"subject":"0000000000000016","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"delete","count":1,"revision":45,"subject":"2/revoked","time":"2027-01-05T14:18:59.504Z","user":""}
    {"action":"command","command":22,"count":1,"revision":1799158745504994,"subject":"","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745504995,"subject":"3/a","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745504996,"subject":"3/a","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745504997,"subject":"3/empty","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745504998,"subject":"3/again","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745504999,"subject":"3/dir/1","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505000,"subject":"3/dir/2","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505001,"subject":"shared","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505002,"subject_base64":"AP+AMy8K","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505003,"subject":"3/a","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"delete","count":1,"revision":1799158745505004,"subject":"3/again","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505005,"subject":"3/again","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"delete","count":2,"revision":1799158745505006,"subject":"3/dir/1","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":5,"revision":1799158745505007,"subject":"3/a/VERSION","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505008,"subject":"3/txn","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"delete","count":1,"revision":1799158745505008,"subject":"3/again","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505009,"subject":"3/large","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505010,"subject":"3/large","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":5,"revision":1799158745505011,"subject":"3/large/VERSION","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"lease-grant","count":1,"revision":1799158745505011,"subject":"000000000000001f","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505012,"subject":"3/leased","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"lease-grant","count":1,"revision":1799158745505012,"subject":"0000000000000020","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505013,"subject":"3/revoked","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"put","count":1,"revision":1799158745505014,"subject":"3/leased","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"lease-revoke","count":1,"revision":1799158745505015,"subject":"0000000000000020","time":"2027-01-05T14:19:05.884Z","user":""}
    {"action":"delete","count":1,"revision":1799158745505015,"subject":"3/revoked","time":"2027-01-05T14:19:05.884Z","user":""}
