// Command leader-election works in one process at a time: each campaigns with etcd's own Go client, and works for as long as it leads.
//
//	leader-election [NAME]    NAME tells the processes apart; the host's name if it is left out, in a pod the pod's
package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// For so many seconds nobody leads after a leader that died without a word.
const ttlSeconds = 5

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	name, err := os.Hostname()
	if len(os.Args) > 1 {
		name, err = os.Args[1], nil
	}
	if err != nil {
		log.Fatal(err)
	}
	// In the pod of a RaftCluster the member beside it is asked; `outrigger-local exec` sets the variable.
	endpoints := strings.Split(cmp.Or(os.Getenv("ETCDCTL_ENDPOINTS"), "localhost:2379"), ",")
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	for ctx.Err() == nil {
		if err := lead(ctx, client, name); err != nil && ctx.Err() == nil {
			log.Printf("%s begins anew: %v", name, err)
			time.Sleep(time.Second)
		}
	}
}

// lead waits until this process leads, and works until it does not lead any more or ctx ends.
func lead(ctx context.Context, client *clientv3.Client, name string) error {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttlSeconds))
	if err != nil {
		return err
	}
	// Ends the lease, so that the next one leads at once.
	defer session.Close()
	election := concurrency.NewElection(session, "leader")
	log.Printf("%s is a candidate", name)
	if err := election.Campaign(ctx, name); err != nil {
		return err
	}
	log.Printf("%s leads", name)
	return work(ctx, client, session, election, name)
}

// work writes a key each second, for as long as this process leads.
func work(ctx context.Context, client *clientv3.Client, session *concurrency.Session, election *concurrency.Election, name string) error {
	// A process that was paused may not know yet that another one leads: each write proves that this one still does.
	leads := clientv3.Compare(clientv3.CreateRevision(election.Key()), "=", election.Rev())
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-session.Done():
			return errors.New("its lease has ended")
		case <-time.After(time.Second):
		}
		written, err := client.Txn(ctx).If(leads).Then(clientv3.OpPut("worked-last", name)).Commit()
		if err != nil {
			return err
		}
		if !written.Succeeded {
			return errors.New("another one leads")
		}
	}
}
