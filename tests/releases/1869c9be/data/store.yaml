points:
  ? --key=shop/orders/703436cd3afc0f1f/scheduled/20270109T225052Z-base-361618024.sha256-a64ad101ef85750ae3c89299faf9b666.site-main.db --identity=key0
  : revision: 1799535052025463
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
    - cluster 703436cd3afc0f1f
    - member orders-0 id=a53c9c662433e05 learner=false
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
    revision: 1799535052025484
    keys:
    - \x00\xff\x801/\n=\xff\x00\xfe create=9 mod=9 version=1 lease=0
    - \x00\xff\x802/\n=\xff\x00\xfe create=32 mod=32 version=1 lease=0
    - \x00\xff\x803/\n=\xff\x00\xfe create=1799535052025471 mod=1799535052025471 version=1 lease=0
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
    - 3/a=2 create=1799535052025464 mod=1799535052025472 version=3 lease=0
    - 3/a/CREATE=true create=1799535052025476 mod=1799535052025476 version=1 lease=0
    - 3/a/LEASE=true create=1799535052025476 mod=1799535052025476 version=1 lease=0
    - 3/a/MOD=false create=1799535052025476 mod=1799535052025476 version=1 lease=0
    - 3/a/VALUE=true create=1799535052025476 mod=1799535052025476 version=1 lease=0
    - 3/a/VERSION=true create=1799535052025476 mod=1799535052025476 version=1 lease=0
    - 3/empty= create=1799535052025466 mod=1799535052025466 version=1 lease=0
    - 3/large=0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000003 create=1799535052025478 mod=1799535052025479 version=2 lease=0
    - 3/large/CREATE=true create=1799535052025480 mod=1799535052025480 version=1 lease=0
    - 3/large/LEASE=true create=1799535052025480 mod=1799535052025480 version=1 lease=0
    - 3/large/MOD=false create=1799535052025480 mod=1799535052025480 version=1 lease=0
    - 3/large/VALUE=true create=1799535052025480 mod=1799535052025480 version=1 lease=0
    - 3/large/VERSION=false create=1799535052025480 mod=1799535052025480 version=1 lease=0
    - 3/leased=2 create=1799535052025481 mod=1799535052025483 version=2 lease=31
    - 3/txn=1 create=1799535052025477 mod=1799535052025477 version=1 lease=0
    - auth=disabled create=23 mod=23 version=1 lease=0
    - before=the time create=24 mod=24 version=1 lease=0
    - shared=3 create=8 mod=1799535052025470 version=3 lease=0
    history: {}
    hash: 2557585628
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
    - cluster 703436cd3afc0f1f
    - member orders-0 id=a53c9c662433e05 learner=false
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
  --latest=shop/orders --to-revision=22 --cluster-ids=2cf5651116935482:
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
  --latest=shop/orders --to-time=2027-01-09T22:50:39.891Z:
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
  --latest=shop/orders/2cf5651116935482:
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
    {"keys":15,"revision":1799535052025484,"time":"2027-01-09T22:50:58.388Z"}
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
        "folder": "shop/orders/703436cd3afc0f1f",
        "from": "2027-01-09T22:50:52.290Z",
        "from_revision": 1799535052025463,
        "parent": "2cf5651116935482",
        "to": "2027-01-09T22:50:58.388Z",
        "to_revision": 1799535052025484
      },
      {
        "current": false,
        "folder": "shop/orders/2cf5651116935482",
        "from": "2027-01-09T22:50:31.680Z",
        "from_revision": 1,
        "parent": null,
        "to": "2027-01-09T22:50:45.994Z",
        "to_revision": 45
      }
    ]
  backup list -o json: |
    [
      {
        "bytes": 74113,
        "key": "shop/orders/703436cd3afc0f1f/scheduled/20270109T225052Z-base-361618024.sha256-a64ad101ef85750ae3c89299faf9b666.site-main.db",
        "taken": "2027-01-09T22:50:52Z"
      },
      {
        "bytes": 73760,
        "key": "shop/orders/2cf5651116935482/requested/20270109T225037Z-base-2447216848.site-main.db",
        "taken": "2027-01-09T22:50:37Z"
      },
      {
        "bytes": 65568,
        "key": "shop/orders/2cf5651116935482/requested/20270109T225031Z-base-2893158801.site-main.db",
        "taken": "2027-01-09T22:50:31Z"
      }
    ]
  backup log --identity=key0 -o json: |
    {"action":"app-version","count":1,"revision":1,"subject":"","time":"2027-01-09T22:50:31.737Z","user":""}
    {"action":"command","command":1,"count":1,"revision":1,"subject":"","time":"2027-01-09T22:50:31.819Z","user":""}
    {"action":"command","command":2,"count":8,"revision":1,"subject":"","time":"2027-01-09T22:50:32.795Z","user":""}
    {"action":"app-version","command":10,"count":1,"revision":1,"subject":"","time":"2027-01-09T22:50:34.015Z","user":""}
    {"action":"command","command":11,"count":1,"revision":1,"subject":"","time":"2027-01-09T22:50:35.105Z","user":""}
    {"action":"user-add","count":1,"revision":1,"subject":"root","time":"2027-01-09T22:50:35.105Z","user":""}
    {"action":"user-grant","count":1,"revision":1,"subject":"root","time":"2027-01-09T22:50:35.105Z","user":""}
    {"action":"auth-enable","count":1,"revision":1,"subject":"","time":"2027-01-09T22:50:35.105Z","user":""}
    {"action":"user-add","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"role-add","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"user-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"user-add","count":1,"revision":1,"subject":"removed-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"role-add","count":1,"revision":1,"subject":"removed-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"user-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"user-add","count":1,"revision":1,"subject":"certified-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"user-grant","count":1,"revision":1,"subject":"certified-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"user-passwd","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"role-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"role-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"role-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"role-grant","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"role-revoke","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"user-revoke","count":1,"revision":1,"subject":"reader-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"role-delete","count":1,"revision":1,"subject":"removed-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"user-delete","count":1,"revision":1,"subject":"removed-1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":2,"subject":"1/a","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":3,"subject":"1/a","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":4,"subject":"1/empty","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":5,"subject":"1/again","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":6,"subject":"1/dir/1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":7,"subject":"1/dir/2","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":8,"subject":"shared","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":9,"subject_base64":"AP+AMS8K","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":10,"subject":"1/a","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"delete","count":1,"revision":11,"subject":"1/again","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":12,"subject":"1/again","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"delete","count":2,"revision":13,"subject":"1/dir/1","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":5,"revision":14,"subject":"1/a/VERSION","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":15,"subject":"1/txn","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"delete","count":1,"revision":15,"subject":"1/again","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":16,"subject":"1/large","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":17,"subject":"1/large","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":5,"revision":18,"subject":"1/large/VERSION","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"lease-grant","count":1,"revision":18,"subject":"000000000000000b","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":19,"subject":"1/leased","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"lease-grant","count":1,"revision":19,"subject":"000000000000000c","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":20,"subject":"1/revoked","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":21,"subject":"1/leased","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"lease-revoke","count":1,"revision":22,"subject":"000000000000000c","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"delete","count":1,"revision":22,"subject":"1/revoked","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"auth-disable","count":1,"revision":22,"subject":"","time":"2027-01-09T22:50:35.105Z","user":"root"}
    {"action":"put","count":1,"revision":23,"subject":"auth","time":"2027-01-09T22:50:35.105Z","user":""}
    {"action":"command","command":12,"count":8,"revision":23,"subject":"","time":"2027-01-09T22:50:38.755Z","user":""}
    {"action":"app-version","command":20,"count":1,"revision":23,"subject":"","time":"2027-01-09T22:50:39.891Z","user":""}
    {"action":"command","command":21,"count":1,"revision":23,"subject":"","time":"2027-01-09T22:50:39.891Z","user":""}
    {"action":"put","count":1,"revision":24,"subject":"before","time":"2027-01-09T22:50:39.891Z","user":""}
    {"action":"put","count":1,"revision":25,"subject":"2/a","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":26,"subject":"2/a","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":27,"subject":"2/empty","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":28,"subject":"2/again","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":29,"subject":"2/dir/1","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":30,"subject":"2/dir/2","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":31,"subject":"shared","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":32,"subject_base64":"AP+AMi8K","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":33,"subject":"2/a","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"delete","count":1,"revision":34,"subject":"2/again","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":35,"subject":"2/again","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"delete","count":2,"revision":36,"subject":"2/dir/1","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":5,"revision":37,"subject":"2/a/VERSION","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":38,"subject":"2/txn","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"delete","count":1,"revision":38,"subject":"2/again","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":39,"subject":"2/large","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":1,"revision":40,"subject":"2/large","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"put","count":5,"revision":41,"subject":"2/large/VERSION","time":"2027-01-09T22:50:45.916Z","user":""}
    {"action":"lease-grant","count":1,"revision":41,"subject":"0000000000000015","time":"2027-01-09T22:50:45.994Z","user":""}
    {"action":"put","count":1,"revision":42,"subject":"2/leased","time":"2027-01-09T22:50:45.994Z","user":""}
    {"action":"lease-grant","count":1,"revision":42,"subject":"0000000000000016","time":"2027-01-09T22:50:45.994Z","user":""}
    {"action":"put","count":1,"revision":43,"subject":"2/revoked","time":"2027-01-09T22:50:45.994Z","user":""}
    {"action":"put","count":1,"revision":44,"subject":"2/leased","time":"2027-01-09T22:50:45.994Z","user":""}
    {"action":"lease-revoke","count":1,"revision":45,"subject":"0000000000000016","time":"2027-01-09T22:50:45.994Z","user":""}
    {"action":"delete","count":1,"revision":45,"subject":"2/revoked","time":"2027-01-09T22:50:45.994Z","user":""}
    {"action":"command","command":22,"count":1,"revision":1799535052025463,"subject":"","time":"2027-01-09T22:50:58.138Z","user":""}
    {"action":"put","count":1,"revision":1799535052025464,"subject":"3/a","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"put","count":1,"revision":1799535052025465,"subject":"3/a","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"put","count":1,"revision":1799535052025466,"subject":"3/empty","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"put","count":1,"revision":1799535052025467,"subject":"3/again","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"put","count":1,"revision":1799535052025468,"subject":"3/dir/1","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"put","count":1,"revision":1799535052025469,"subject":"3/dir/2","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"put","count":1,"revision":1799535052025470,"subject":"shared","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"put","count":1,"revision":1799535052025471,"subject_base64":"AP+AMy8K","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"put","count":1,"revision":1799535052025472,"subject":"3/a","time":"2027-01-09T22:50:58.224Z","user":""}
    {"action":"delete","count":1,"revision":1799535052025473,"subject":"3/again","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":1,"revision":1799535052025474,"subject":"3/again","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"delete","count":2,"revision":1799535052025475,"subject":"3/dir/1","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":5,"revision":1799535052025476,"subject":"3/a/VERSION","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":1,"revision":1799535052025477,"subject":"3/txn","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"delete","count":1,"revision":1799535052025477,"subject":"3/again","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":1,"revision":1799535052025478,"subject":"3/large","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":1,"revision":1799535052025479,"subject":"3/large","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":5,"revision":1799535052025480,"subject":"3/large/VERSION","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"lease-grant","count":1,"revision":1799535052025480,"subject":"000000000000001f","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":1,"revision":1799535052025481,"subject":"3/leased","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"lease-grant","count":1,"revision":1799535052025481,"subject":"0000000000000020","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":1,"revision":1799535052025482,"subject":"3/revoked","time":"2027-01-09T22:50:58.305Z","user":""}
    {"action":"put","count":1,"revision":1799535052025483,"subject":"3/leased","time":"2027-01-09T22:50:58.388Z","user":""}
    {"action":"lease-revoke","count":1,"revision":1799535052025484,"subject":"0000000000000020","time":"2027-01-09T22:50:58.388Z","user":""}
    {"action":"delete","count":1,"revision":1799535052025484,"subject":"3/revoked","time":"2027-01-09T22:50:58.388Z","user":""}
