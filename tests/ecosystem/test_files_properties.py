"""What a singleton's files have beside their contents. tests/files/calls_model.py changes most of it at random."""

import json
import os
import stat

import pytest
from attributes import (
    ACCESS_ACL,
    CAPABILITIES,
    DEFAULT_ACL,
    MAY_BIND,
    acl,
    attributes,
    properties,
)
from election import needs_root
from processes import until
from puppets import PREFIX, SOCKET, Client, blocked, stop, write

pytestmark = pytest.mark.gate


def join(hosts, host, prefix=()):
    host.start(prefix)
    until("the standby to be a candidate", lambda: any(ip == host.ip for _, ip, _ in hosts.candidates()))
    return host


def take_over(hosts, leader):
    token = hosts.election()[0]
    stop(leader)
    return Client(hosts.leader(after=token))


def stored_format(hosts):
    return json.loads(hosts.outrigger("get", f"{PREFIX}head", "--print-value-only").stdout)["format"]


def own_properties(directory):
    status = directory.stat()
    return stat.filemode(status.st_mode), status.st_uid, status.st_mtime_ns, attributes(directory)


@needs_root
def test_a_standby_follows_every_property_and_only_some_need_format_3(start):
    hosts, leader = start(size=3)
    client, standby = Client(hosts.leader()), join(hosts, hosts.all[1])

    def everything(host):
        return properties(host.directory), own_properties(host.directory)

    for change, expected_format in [
        (f"os.mkdir('sub'); os.symlink('sub', 'link')\n{write('sub/before')}\nos.chmod('.', 0o2750); os.chown('.', 12, 34)", 2),
        ("os.rename('sub/before', 'sub/tool'); os.utime('sub', (1, 2)); os.utime('link', (1, 3), follow_symlinks=False)", 2),
        ("os.rename('sub/tool', 'sub/a'); os.utime('sub', (1, 2)); os.mkfifo('control'); os.link('control', 'also')", 3),
        (f"os.remove('control'); os.remove('also'); os.setxattr('sub', {DEFAULT_ACL!r}, {acl(12)}); os.setxattr('.', 'user.id', b'1')", 3),
        (f"os.mkdir('sub/heir'); os.mkdir('plain'); os.rename('plain', 'sub/plain')\n{write('sub/heir/b')}", 3),
        (f"os.chown('sub/a', 12, 34); os.chmod('sub/a', 0o6755); os.setxattr('sub/a', {CAPABILITIES!r}, {MAY_BIND})", 3),
    ]:
        client.do(change)
        until("the standby to follow", lambda: everything(standby) == everything(leader))
        assert stored_format(hosts) == expected_format, change
    expected = everything(leader)
    assert expected[0]["sub/a"][::4] == ("-rwsr-sr-x", {CAPABILITIES: MAY_BIND}) and ACCESS_ACL in expected[0]["sub/heir/b"][4]
    assert everything(join(hosts, hosts.all[2])) == expected and properties(hosts.export()) == expected[0]
    client = take_over(hosts, leader)
    assert everything(standby) == expected
    # The kernel removes the capabilities without an event.
    client.do("with open('sub/a', 'a') as file: file.write('more')")
    assert attributes(hosts.export() / "sub/a") == {}
    client.do("import shutil; shutil.rmtree('sub'); os.removexattr('.', 'user.id')")
    assert stored_format(hosts) == 2 and not any("another process" in host.wrapper.log() for host in hosts.all)


def test_the_directory_itself_keeps_what_its_node_has_given_it_until_the_program_changes_that(start):
    hosts, leader = start(size=3)
    client, standby = Client(hosts.leader()).do(write("a")), hosts.all[1]
    standby.directory.mkdir()
    os.setxattr(standby.directory, ACCESS_ACL, acl(12, 0o751))
    os.setxattr(standby.directory, DEFAULT_ACL, acl(12))
    join(hosts, standby)
    assert standby.directory.stat().st_mode & 0o777 == 0o751 and attributes(standby.directory / "a") == {}
    client.do("os.setxattr('.', 'user.id', b'1')")
    until("the standby to follow", lambda: attributes(standby.directory) == {ACCESS_ACL: acl(12, 0o751), "user.id": b"1"})
    client.do("os.chmod('.', 0o700)")
    take_over(hosts, leader)
    assert own_properties(standby.directory) == own_properties(leader.directory)


@needs_root
def test_a_file_whose_owner_cannot_be_set_gets_no_set_id_bit(start):
    hosts, _ = start(size=3)
    client = Client(hosts.leader())
    for name, owner in {"own": (0, 0), "user": (12, 0), "group": (0, 34)}.items():
        client.do(write(name)).do(f"os.chown({name!r}, *{owner}); os.setxattr({name!r}, 'user.a', b'1'); os.chmod({name!r}, 0o6555)")
    standby = join(hosts, hosts.all[1], ["setpriv", "--bounding-set=-all", "--inh-caps=-all"])
    found = {name: (mode, user, group, kept) for name, (mode, user, group, _, kept) in properties(standby.directory).items()}
    plain = ("-r-xr-xr-x", 0, 0, {"user.a": b"1"})
    assert found == {"own": ("-r-sr-sr-x", *plain[1:]), "user": plain, "group": plain}


@needs_root
def test_a_standby_whose_file_system_lacks_attributes_leaves_the_election_while_one_is_stored(start):
    hosts, _ = start(SOCKET, size=3)
    client, standby = Client(hosts.leader()).do(write("a")), hosts.all[1]
    join(hosts, standby, ["unshare", "--mount", "sh", "-c", 'mkdir "$0" && mount -t ramfs none "$0" && exec "$@"', standby.directory])
    client.do("os.setxattr('a', 'user.etag', b'1')")
    until("the standby to leave", lambda: len(hosts.candidates()) == 1)
    assert "extended attribute user.etag cannot be set" in standby.wrapper.log()
    client.do("os.removexattr('a', 'user.etag')")
    until("the standby to return", lambda: len(hosts.candidates()) == 2)


@needs_root
def test_output_waits_for_a_device_but_not_for_a_socket(start):
    hosts, host = start(SOCKET, "--ignore=dev/")
    null = f"{stat.S_IFCHR}, os.makedev(1, 3)"
    client = Client(hosts.leader()).do(f"import socket; socket.socket(socket.AF_UNIX).bind('admin'); os.mkdir('dev'); os.mknod('dev/null', {null})")
    client.send(f"os.mknod('null', {null})")
    assert '"null" is a device' in blocked(host) and client.is_waiting()
    (host.directory / "null").unlink()
    assert client.socket.recv(3) == b"ok\n" and not properties(hosts.export()) and stored_format(hosts) == 2


@needs_root
def test_output_waits_for_attributes_that_are_too_large(start):
    hosts, host = start(SOCKET)
    stop(hosts.leader())
    host.start(["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none "$0" && exec "$@"', host.directory])
    client = Client(hosts.leader()).do(write("a")).do("os.setxattr('a', 'trusted.first', os.urandom(65536))")
    client.send("os.setxattr('a', 'trusted.second', bytes(65536))")
    assert 'attributes of "a" take 131099 bytes' in blocked(host) and client.is_waiting()
    Client(host).send("os.remove('a')")
    assert client.socket.recv(3) == b"ok\n"
