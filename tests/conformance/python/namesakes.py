"""Machines whose methods share names with optional ones, for any release of the library: namesakes.py MACHINE NAME OPTIONS_AS_JSON

It adds the name, prints all names, and keeps running.
"""

import json
import signal
import sys

import outrigger


class Names:
    def __init__(self):
        self.names = []

    def apply(self, command):
        self.names.append(command.decode())
        return b""

    def save(self):
        return json.dumps(self.names).encode()

    def load(self, state):
        self.names = json.loads(state)


class Importing(Names):
    def load_from(self, reader):
        self.names = [name for name, *_ in reader]


class Exporting(Names):
    def save_to(self, writer):
        writer.write("\n".join(self.names).encode())


class Tabular(Importing):
    def save_to(self, writer):
        writer.writerows([name] for name in self.names)


class TwoFormats(Exporting):
    def load_from(self, reader):
        self.names = reader.read().decode().splitlines()


class Stubbed(Exporting):
    def save(self):
        raise NotImplementedError

    def load(self, state):
        self.names = state.decode().splitlines()


class Unsuited(TwoFormats):
    """It needs three options of `start`."""

    is_first = True

    def __init__(self):
        super().__init__()
        if Unsuited.is_first:
            Unsuited.is_first = False
            # Only the main thread may do this.
            signal.signal(signal.SIGUSR1, signal.SIG_IGN)

    def digest(self):
        summary, self.names = self.save(), []
        return summary


app = outrigger.start(globals()[sys.argv[1]], **json.loads(sys.argv[3]))
app.read(id, timeout=None)
app.propose(sys.argv[2].encode(), timeout=None)
print(app.read(lambda state: ", ".join(map(str, state.names)), timeout=None), flush=True)
sys.stdin.read()
