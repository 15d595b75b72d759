"""Inserts rows through the Service pg-primary. Prints "ID UNIX_TIME CONNECTION" for each acknowledged commit."""

import itertools
import os
import sys
import time

import psycopg2

SERVER = f"host=pg-primary.{sys.argv[2]} user=postgres target_session_attrs=read-write connect_timeout=3 tcp_user_timeout=5000"
# Without keepalives, a client that waits for a commit never notices that the server's node is gone.
KEEPALIVES = "keepalives_idle=2 keepalives_interval=1"
PAUSE_SECONDS = 0.05
LIFETIME_SECONDS = int(sys.argv[1])


def main() -> None:
    rows, connections = itertools.count(1), itertools.count(1)
    began = time.monotonic()
    while time.monotonic() - began < LIFETIME_SECONDS:
        try:
            connection = psycopg2.connect(f"{SERVER} {KEEPALIVES}", password=os.environ["PATRONI_SUPERUSER_PASSWORD"])
            connection.autocommit = True
            number = next(connections)
            while time.monotonic() - began < LIFETIME_SECONDS:
                row = next(rows)
                connection.cursor().execute("INSERT INTO orders VALUES (%s)", [row])
                print(row, f"{time.time():.3f}", number, flush=True)
                time.sleep(PAUSE_SECONDS)
        except psycopg2.Error as error:
            print("error:", " ".join(str(error).split()), file=sys.stderr, flush=True)
            time.sleep(10 * PAUSE_SECONDS)


main()
