#!/usr/bin/env python3
"""Records the fixture `confirmed` with the binary of 0.2.0: `confirmed.py OUTRIGGER tests/releases/d33a03ca/data`.

No later release fails an acknowledged transaction, so this is not part of `record_release`.
"""
import base64
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request

PROGRAM, FIXTURES = os.path.abspath(sys.argv[1]), pathlib.Path(sys.argv[2]).absolute()
HOST, LOST = '127.79.0.1', 'lost'
KEYS = ['a/before', 'a/result', 'a/counter', 'a/plain', 'a/after']
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def encode(text):
    return base64.b64encode(text.encode()).decode()


def call(path, **body):
    return json.load(OPENER.open(f'http://{HOST}:2379/v3/{path}', json.dumps(body).encode(), timeout=10))


def put(key, value):
    return {'key': encode(key), 'value': encode(value)}


def get(key):
    pairs = call('kv/range', key=encode(key)).get('kvs')
    return pairs and base64.b64decode(pairs[0]['value']).decode()


def run(*words):
    return subprocess.run([PROGRAM, *words], check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout


def until(probe):
    deadline = time.time() + 30
    while time.time() < deadline:
        with contextlib.suppress(OSError, subprocess.CalledProcessError):
            if probe():
                return
        time.sleep(.1)
    raise TimeoutError


@contextlib.contextmanager
def running(*words):
    process = subprocess.Popen([PROGRAM, *words], stderr=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def member(*flags):
    return running('run', '--name=orders-0', '--data-dir=volume', '--cluster-size=1', '--found', '--wal-segment-bytes=2MiB',
                   '--max-request-bytes=256KiB', f'--listen-client={HOST}:2379', f'--listen-peer={HOST}:2380', f'--listen-http={HOST}:2381', *flags)


def archived(revision):
    return run('backup', 'extract', '--prefix=a/', f'--to-revision={revision}')


def record():
    with member('--snapshot-every-bytes=1MiB'):
        until(lambda: call('kv/put', **put('a/before', 'kept')))
        call('kv/put', **put(LOST, '<lost>' * 100))
        # Once a snapshot has the value, the WAL no longer rebuilds it.
        index = json.loads(run('status', '-o', 'json'))['commit_index']
        until(lambda: call('kv/deleterange', key=encode('\0' * 100_000)) and json.loads(run('status', '-o', 'json'))['snapshot_index'] > index)
        call('kv/put', **put('a/before', 'still kept'))
    with member():
        # An archive that has the revisions from before the confirmation no longer replays, even with 0.2.0.
        with running('backup', 'archive'):
            until(lambda: run('backup', 'save', '--base', '--label=first'))
            revision = call('kv/put', **put('a/before', 'archived'))['header']['revision']
            until(lambda: archived(revision))
        ordering = {'key': encode(LOST), 'target': 'VALUE', 'result': 'GREATER', 'value': encode('<')}
        assert call('kv/txn', compare=[ordering], success=[{'request_put': put('a/result', 'undone')}])['succeeded']
        revision = call('kv/put', **put('a/counter', '0'))['header']['revision']
        unchanged = {'key': encode('a/counter'), 'target': 'MOD', 'mod_revision': revision}
        assert call('kv/txn', compare=[unchanged], success=[{'request_put': put('a/counter', '1')}])['succeeded']
        call('kv/put', **put('a/plain', 'kept at a lower revision'))
    for file in pathlib.Path('volume/snap').glob('values-*'):
        file.write_bytes(file.read_bytes().replace(b'<lost>', b'<LOST>', 1))
    with member():
        until(lambda: 'wait for' in run('lost', 'list'))
        run('lost', 'confirm')
        revision = int(call('kv/put', **put('a/after', 'the confirmation'))['header']['revision'])
        expected = {'revision': revision, 'keys': {key: get(key) for key in KEYS}}
    assert list(pathlib.Path('volume/snap').glob('hold-*.confirmed')), 'a snapshot covers the transaction'
    shutil.copytree('volume', 'orders-0', ignore=shutil.ignore_patterns('*.sock', 'resolved'))
    with member(), running('backup', 'archive'):
        until(lambda: archived(revision))
        call('kv/deleterange', key=encode(LOST))
        call('kv/compaction', revision=call('kv/put', **put('b', 'compacted'))['header']['revision'])
        last = call('kv/put', **put('b', 'hashed'))['header']['revision']
        expected['hash'] = call('maintenance/hashkv', revision=last)['hash']
        run('backup', 'save', '--base', '--label=second')
        last = call('kv/put', **put('b', 'archived'))['header']['revision']
        until(lambda: archived(last))
    assert 'matching hashes' in run('backup', 'verify')
    assert (expected['keys']['a/result'], expected['keys']['a/counter']) == (None, '0')
    subprocess.run(['tar', '-czf', FIXTURES / 'confirmed.tar.gz', 'orders-0', 'store'], check=True)
    (FIXTURES / 'confirmed.yaml').write_text(json.dumps({**expected, 'extract': archived(revision)}, indent=2) + '\n')


assert not (FIXTURES / 'confirmed.yaml').exists(), 'a fixture is recorded only once'
with tempfile.TemporaryDirectory() as folder:
    os.chdir(folder)
    os.mkdir('store')
    os.environ.update(OUTRIGGER_FOLDER=f'{folder}/store', OUTRIGGER_WORK_DIR=folder, OUTRIGGER_CLUSTER='shop/orders',
                      OUTRIGGER_MEMBERS=f'{HOST}:2380', OUTRIGGER_ENDPOINT=f'{HOST}:2379')
    record()
