"""An HTTP server on GNU dbm, which maps its file by default: gdbm_notes.py HOST:PORT

As Apache does, it listens as root, and forks a worker that changes its user without an exec. The worker syncs before each reply.
It calls the library directly, because Python's own module cannot recover a database.
"""

import ctypes
import json
import os
import pwd
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PATH = b"data/notes.gdbm"
# From gdbm.h.
GDBM_WRCREAT, GDBM_REPLACE, GDBM_RCVR_FORCE = 2, 1, 0x20


class Datum(ctypes.Structure):
    _fields_ = [("address", ctypes.POINTER(ctypes.c_char)), ("size", ctypes.c_int)]

    @classmethod
    def of(cls, data):
        return cls(ctypes.create_string_buffer(data), len(data))

    def take(self):
        """The text of a datum that the library has allocated, which this frees."""
        data = self.address[: self.size]
        libc.free(self.address)
        return data.decode()


libc, gdbm = ctypes.CDLL(None), ctypes.CDLL("libgdbm.so.6")
gdbm.gdbm_open.restype = ctypes.c_void_p
gdbm.gdbm_firstkey.restype = gdbm.gdbm_nextkey.restype = gdbm.gdbm_fetch.restype = Datum
lock = threading.Lock()


def open_database():
    """A store is not atomic, so a kill can leave the lists of free space wrong. Recovery rebuilds them from the records."""
    handle = ctypes.c_void_p(gdbm.gdbm_open(PATH, 0, GDBM_WRCREAT, 0o644, None))
    assert handle, "cannot open the database"
    # The buffer is larger than a `gdbm_recovery`, in which the library returns its counts.
    assert gdbm.gdbm_recover(handle, ctypes.create_string_buffer(256), GDBM_RCVR_FORCE) == 0, "cannot recover the database"
    return handle


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_PUT(self):
        key, value = self.path.removeprefix("/notes/").encode(), self.rfile.read(int(self.headers["Content-Length"]))
        with lock:
            assert gdbm.gdbm_store(database, Datum.of(key), Datum.of(value), GDBM_REPLACE) == 0
            assert gdbm.gdbm_sync(database) == 0
        self.respond({})

    def do_GET(self):
        notes = {}
        with lock:
            key = gdbm.gdbm_firstkey(database)
            while key.address:
                value, following = gdbm.gdbm_fetch(database, key), gdbm.gdbm_nextkey(database, key)
                assert value.address, "cannot read a record"
                notes[key.take()], key = value.take(), following
        self.respond(notes)

    def respond(self, value):
        body = json.dumps(value).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


host, port = sys.argv[1].split(":")
server = ThreadingHTTPServer((host, int(port)), Handler)
if os.fork():
    sys.exit(f"the worker has ended with the status {os.wait()[1]}")
user = pwd.getpwnam("www-data")
os.setgroups([])
os.setgid(user.pw_gid)
os.setuid(user.pw_uid)
database = open_database()
server.serve_forever()
