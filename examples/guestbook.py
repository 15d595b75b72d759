"""A web server that keeps its rows in SQLite, and knows nothing of Outrigger: guestbook.py DIRECTORY HOST PORT

POST adds a row and responds with its number. GET lists the numbers. `make demo` runs it with a standby.
"""

import sqlite3
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

database = sqlite3.connect(f"{sys.argv[1]}/guestbook.db", isolation_level=None)
database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS rows (number INTEGER PRIMARY KEY, text)")


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        text = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.respond(f"{database.execute('INSERT INTO rows (text) VALUES (?)', (text,)).lastrowid}\n")

    def do_GET(self) -> None:
        self.respond("".join(f"{number}\n" for (number,) in database.execute("SELECT number FROM rows")))

    def respond(self, text: str) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


HTTPServer((sys.argv[2], int(sys.argv[3])), Handler).serve_forever()
