// Runs a program under client-go's leader election, for the scenario singleton-bench: elector NAMESPACE PROGRAM [ARGUMENT...]
//
// It is in the provisioner's module to share the compiled client-go. As PID 1, it ends the program by exiting.
package main

import (
	"context"
	"crypto/rand"
	"log"
	"os"
	"os/exec"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// The defaults of Kubernetes' own controllers.
const leaseDuration, renewDeadline, retryPeriod = 15 * time.Second, 10 * time.Second, 2 * time.Second

func main() {
	config, err := rest.InClusterConfig()
	if err != nil {
		log.Fatal(err)
	}
	identity := resourcelock.ResourceLockConfig{Identity: rand.Text()}
	lock, err := resourcelock.NewFromKubeconfig(resourcelock.LeasesResourceLock, os.Args[1], "elector", identity, config, renewDeadline)
	if err != nil {
		log.Fatal(err)
	}
	program := exec.Command(os.Args[2], os.Args[3:]...)
	program.Env = append(os.Environ(), "IDENTITY="+identity.Identity)
	leaderelection.RunOrDie(context.Background(), leaderelection.LeaderElectionConfig{
		Lock: lock, LeaseDuration: leaseDuration, RenewDeadline: renewDeadline, RetryPeriod: retryPeriod,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(context.Context) { log.Fatal(program.Run()) },
			OnStoppedLeading: func() { log.Fatal("the lease is lost") },
		},
	})
}
