// Runs a program under client-go's leader election, for the scenario singleton-bench: elector NAMESPACE PROGRAM [ARGUMENT...]
//
// It releases the Lease when the program has exited, and the winner points the Service web-leader at its own pod.
// It is in the provisioner's module to share the compiled client-go. As PID 1, it ends the program by exiting.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// The defaults of Kubernetes' own controllers.
const leaseDuration, renewDeadline, retryPeriod = 15 * time.Second, 10 * time.Second, 2 * time.Second

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	namespace, pod, config := os.Args[1], must(os.Hostname()), must(rest.InClusterConfig())
	core := must(kubernetes.NewForConfig(config)).CoreV1()
	election, release := context.WithCancel(context.Background())
	defer release()
	terminated, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var isLeading atomic.Bool
	context.AfterFunc(terminated, func() {
		if !isLeading.Load() {
			release()
		}
	})

	label := fmt.Appendf(nil, `{"metadata": {"labels": {"pod": %q}}}`, pod)
	must(core.Pods(namespace).Patch(election, pod, types.MergePatchType, label, metav1.PatchOptions{}))
	lead := func(context.Context) {
		isLeading.Store(true)
		defer release()
		program := exec.CommandContext(terminated, os.Args[2], os.Args[3:]...)
		if program.Start() == nil {
			selector := fmt.Appendf(nil, `{"spec": {"selector": {"pod": %q}}}`, pod)
			must(core.Services(namespace).Patch(election, "web-leader", types.MergePatchType, selector, metav1.PatchOptions{}))
			log.Print("the program has exited: ", program.Wait())
		}
	}
	identity := resourcelock.ResourceLockConfig{Identity: pod}
	leaderelection.RunOrDie(election, leaderelection.LeaderElectionConfig{
		Lock:          must(resourcelock.NewFromKubeconfig(resourcelock.LeasesResourceLock, namespace, "elector", identity, config, renewDeadline)),
		LeaseDuration: leaseDuration, RenewDeadline: renewDeadline, RetryPeriod: retryPeriod, ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{OnStartedLeading: lead, OnStoppedLeading: func() {}},
	})
}
