package main

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// start says where a watcher begins, each time.
type start int

const (
	// behindTheLast is after the last revision that the watcher knows to have seen everything of; at first, the oldest one.
	behindTheLast start = iota
	// now is whatever comes next.
	now
	// back is a revision that the watcher has seen before, and that may be compacted.
	back
)

// oldest is the revision of the first write of a cluster.
const oldest = 2

// farBack is how many revisions a watcher goes back at most.
const farBack = 3000

// way is a client, with the member that it is bound to.
type way struct {
	client *clientv3.Client
	member string
}

// watcher watches the same keys all the time, in one call of Watch or in many.
type watcher struct {
	name string
	// request is the same in all calls but for the start.
	request opened
	start   start
	ways    []way
	// standsFor is the member for which this watcher's position is reported, or empty.
	standsFor string
	// closes says whether the watcher ends its calls itself, to go on with another one.
	closes     bool
	fragment   bool
	record     *record
	ending     *ending
	random     *rand.Rand
	isWatching func() // Called when the first watch is created, and later.
	session    int
	hasEnded   atomic.Bool
	everything atomic.Int64 // It was told everything up to this revision.
	closeCall  atomic.Pointer[context.CancelFunc]
}

// ending is when watchers need to see no more.
type ending struct{ newest atomic.Int64 }

func newEnding() *ending { return &ending{} }

func (e *ending) announce(newest int64) { e.newest.Store(newest) }

func (e *ending) isAnnounced() bool { return e.newest.Load() != 0 }

func (e *ending) isReached(position int64) bool {
	return e.isAnnounced() && position >= e.newest.Load()
}

// progress is how far the watcher is, and whether that is all.
func (w *watcher) progress() (int64, bool) { return w.everything.Load(), w.hasEnded.Load() }

// endIfReached ends a watcher that has everything up to the end. It may have begun after that: then nothing comes, and no watcher of its
// stream is told of its progress.
func (w *watcher) endIfReached() {
	if closeCall := w.closeCall.Load(); closeCall != nil && w.ending.isReached(w.everything.Load()) {
		w.hasEnded.Store(true)
		(*closeCall)()
	}
}

func (w *watcher) run() {
	next := int64(oldest)
	if w.start == now {
		next = 0
	}
	for !w.hasEnded.Load() {
		switch compacted := w.watch(next); {
		case w.start == now:
			next = 0
		case compacted != 0:
			next = compacted
		case w.start == back && !w.ending.isAnnounced():
			next = max(oldest, w.everything.Load()-w.random.Int64N(farBack))
		default:
			next = w.everything.Load() + 1
		}
		time.Sleep(time.Duration(w.random.IntN(200)) * time.Millisecond)
	}
}

// watch calls Watch once and notes what comes, until the watch ends or is closed. If a compaction ended it, its revision is returned.
func (w *watcher) watch(from int64) int64 {
	calling, closeCall := context.WithCancel(context.Background())
	defer closeCall()
	if w.request.NeedsLeader {
		calling = clientv3.WithRequireLeader(calling)
	}
	way := w.ways[w.random.IntN(len(w.ways))]
	w.session++
	call := w.request
	call.Watcher, call.Session, call.Member, call.Start = w.name, w.session, way.member, from
	w.record.write("opened", call)
	if w.closes {
		after := time.Duration(100+w.random.IntN(3000)) * time.Millisecond
		defer time.AfterFunc(after, func() {
			if !w.ending.isAnnounced() {
				closeCall()
			}
		}).Stop()
	}
	w.everything.Store(from - 1)
	w.closeCall.Store(&closeCall)
	responses := way.client.Watch(calling, call.Key, w.options(from)...)
	w.isWatching()
	go askForProgress(calling, way.client, time.Duration(100+w.random.IntN(400))*time.Millisecond)
	for response := range responses {
		seen := saw{Watcher: w.name, Revision: response.Header.Revision, Created: response.Created, Events: events(response.Events)}
		if err := response.Err(); err != nil {
			seen.Ended, seen.Compacted = err.Error(), response.CompactRevision
			w.record.write("saw", seen)
			return response.CompactRevision
		}
		w.record.write("saw", seen)
		switch count := len(response.Events); {
		case count > 0:
			w.everything.Store(response.Events[count-1].Kv.ModRevision)
		case !response.Created || from == 0:
			w.everything.Store(response.Header.Revision)
		}
		if w.ending.isReached(w.everything.Load()) {
			w.hasEnded.Store(true)
			closeCall()
			break
		}
	}
	if calling.Err() != nil {
		w.record.write("closed", closed{Watcher: w.name})
	} else {
		w.record.write("saw", saw{Watcher: w.name, Ended: "the client closed the channel"})
	}
	return 0
}

func (w *watcher) options(from int64) []clientv3.OpOption {
	options := []clientv3.OpOption{clientv3.WithRev(from), clientv3.WithProgressNotify()}
	if w.request.End != "" {
		options = append(options, clientv3.WithRange(w.request.End))
	}
	for _, option := range []struct {
		isWanted bool
		add      clientv3.OpOption
	}{
		{w.request.PrevKV, clientv3.WithPrevKV()},
		{w.request.NoPuts, clientv3.WithFilterPut()},
		{w.request.NoDeletes, clientv3.WithFilterDelete()},
		{w.request.Created, clientv3.WithCreatedNotify()},
		{w.fragment, clientv3.WithFragment()},
	} {
		if option.isWanted {
			options = append(options, option.add)
		}
	}
	return options
}

// askForProgress makes the member say how far the watchers of a stream are, which it otherwise does every ten minutes only.
func askForProgress(calling context.Context, client *clientv3.Client, every time.Duration) {
	ticks := time.NewTicker(every)
	defer ticks.Stop()
	for {
		select {
		case <-calling.Done():
			return
		case <-ticks.C:
			asking, cancel := context.WithTimeout(calling, time.Second)
			// Without a connection there is no answer, which is no failure here.
			_ = client.RequestProgress(asking)
			cancel()
		}
	}
}
