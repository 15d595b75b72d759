"""An HTTP server on LevelDB with its default options, in the working directory: leveldb_notes.py HOST:PORT | check"""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import plyvel


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_PUT(self):
        with database.write_batch() as batch:
            batch.put(self.path.encode(), self.rfile.read(int(self.headers["Content-Length"])))
            # The filler causes a new table about every 250 writes, and compactions after that.
            batch.put(b"/filler/" + os.urandom(1), os.urandom(16 << 10))
        self.respond({})

    def do_GET(self):
        with database.prefixed_db(b"/notes/").iterator(verify_checksums=True) as notes:
            self.respond({key.decode(): value.decode() for key, value in notes})

    def respond(self, value):
        body = json.dumps(value).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if sys.argv[1] == "check":
    database = plyvel.DB("db", paranoid_checks=True)
    print(sum(1 for _ in database.iterator(verify_checksums=True)))
else:
    database = plyvel.DB("db", create_if_missing=True)
    host, port = sys.argv[1].split(":")
    ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
