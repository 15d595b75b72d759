"""Minimal clients of HTTP, Redis and PostgreSQL. They never retry, so each result is the response to one request."""

import http.client
import json
import socket
import struct

# Longer than a failover, so that a client also sees a response that a former leader releases late.
TIMEOUT_SECONDS = 20


class Refused(OSError):
    """The server has answered with an error."""


class Http:
    def __init__(self, ip, port, headers=None):
        self.connection, self.headers = http.client.HTTPConnection(ip, port, TIMEOUT_SECONDS), headers or {}
        self.close = self.connection.close

    def call(self, method, path, body=None, headers=None):
        try:
            self.connection.request(method, path, body, self.headers | (headers or {}))
            response = self.connection.getresponse()
            content = response.read()
        except http.client.HTTPException as error:
            raise ConnectionError(repr(error)) from error
        if response.status >= 300:
            raise Refused(f"{method} {path}: {response.status} {content[:300]}")
        return content

    def json(self, method, path, body=None):
        return json.loads(self.call(method, path, body and json.dumps(body).encode(), {"Content-Type": "application/json"}))


class Stream:
    def __init__(self, ip, port):
        self.socket = socket.create_connection((ip, port), TIMEOUT_SECONDS)
        self.file = self.socket.makefile("rb")

    def receive(self, size):
        if len(data := self.file.read(size)) < size:
            raise ConnectionError("the response was cut off")
        return data

    def close(self):
        self.file.close()
        self.socket.close()


class Resp(Stream):
    def call(self, *words):
        self.socket.sendall((f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode())
        return self.reply()

    def reply(self):
        line = self.file.readline().decode()
        if not line.endswith("\r\n"):
            raise ConnectionError("the response was cut off")
        kind, rest = line[0], line[1:-2]
        if kind == "-":
            raise Refused(rest)
        if kind in "+:":
            return rest
        if rest == "-1":
            return None
        return self.receive(int(rest) + 2)[:-2].decode() if kind == "$" else [self.reply() for _ in range(int(rest))]


class Sql(Stream):
    """PostgreSQL's simple query protocol, which H2 speaks too."""

    def __init__(self, ip, port, user, database):
        super().__init__(ip, port)
        try:
            self.send(b"", struct.pack("!I", 3 << 16) + f"user\0{user}\0database\0{database}\0\0".encode())
            self.rows()
        except OSError:
            self.close()
            raise

    def call(self, statements):
        self.send(b"Q", statements.encode() + b"\0")
        return self.rows()

    def send(self, kind, body):
        self.socket.sendall(kind + struct.pack("!I", len(body) + 4) + body)

    def rows(self):
        rows = []
        while True:
            kind, size = struct.unpack("!cI", self.receive(5))
            body = self.receive(size - 4)
            if kind == b"Z":
                return rows
            if kind == b"E":
                raise Refused(body.replace(b"\0", b" ").decode(errors="replace"))
            if kind == b"R" and body == struct.pack("!I", 3):
                self.send(b"p", b"only-for-this-test\0")
            if kind == b"D":
                rows.append(list(columns(body)))


def columns(row):
    """The values of a DataRow message, none of which may be NULL."""
    position = 2
    while position < len(row):
        end = position + 4 + struct.unpack_from("!I", row, position)[0]
        yield row[position + 4 : end].decode()
        position = end
