"""A program that does what its clients say: puppet.py DIRECTORY HOST:PORT

Each line of a connection is Python code as a JSON string, which can use `client`. The response is the line "ok".
"""

import json
import os
import socketserver
import sys

scope = {}
exec("import mmap, os, sqlite3, ssl, time", scope)


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            exec(json.loads(line), scope, {"client": self.connection})
            self.wfile.write(b"ok\n")


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 1024


os.chdir(sys.argv[1])
host, port = sys.argv[2].rsplit(":", 1)
Server((host, int(port)), Handler).serve_forever()
