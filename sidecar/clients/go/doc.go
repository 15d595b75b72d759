// Package outrigger replicates a state machine through the Outrigger sidecar in its pod.
//
// Implement [StateMachine] and pass it to [Start]. Change the state with [Application.Propose] and read it with [Application.Read]. A member has one
// state machine; other processes in the pod use [Connect], which only proposes.
//
// The state must depend on the commands alone: no clock, no randomness, no map iteration order. Package
// [outrigger.dev/client/outriggertest] checks that in a unit test.
//
// # Optional interfaces
//
//   - [ContextApplier] receives each command's number, a replicated timestamp, a random seed and a fencing token. [VersionApplier] also receives the application version.
//   - [Digester] lets the members compare states as well as results.
//   - [StreamSaver] and [StreamLoader] save and load a large state without a second copy in memory. Load still gets the states that Save wrote.
//   - [Durable] keeps the state on disk. Package [outrigger.dev/client/store] implements it.
//
// A method with the wrong signature is ignored, so let the compiler check it:
//
//	var _ outrigger.Digester = (*Counter)(nil)
//
// A state machine that wraps another one exposes that one's optional interfaces, except Durable, with a method Unwrap() StateMachine.
//
// If a type has one of these methods for another purpose, turn it off with [StartWith].
//
// # Upgrades
//
// To change the commands or the saved layout, declare the application versions that the build supports, and implement [Versioned]:
//
//	outrigger.StartWith(address, machine, outrigger.StartOptions{MinVersion: 1, Version: 2})
//
// The cluster's version rises once all replicas support a higher one, and you can roll back until then. Apply and save according to the version that
// the library passes, and propose new commands once [Application.Version] has risen. A build that declares nothing has version 0.
// [outrigger.dev/client/outriggertest.CheckUpgrade] tests two builds together.
//
// If the member refuses a replica's versions, the replica logs an error, keeps its state and retries. Calls time out with the member's explanation.
//
// # Leader-only work
//
// Loop on [Application.WaitForChange], and act while [Application.IsLeader] is true. Pass [ApplyContext.FencingToken] to the systems that you change.
//
// # Failures
//
// A panic in Apply or Load, or an error from Load, is reported to the member and ends the process. A failing Save or Digest is logged and reported,
// and the replica keeps serving. The member shows reported errors in its log and status. This package logs with [log.Printf].
//
// # Installing
//
// The library needs Go 1.26. The module path is not served by a proxy. Point it at a clone or at the git repository:
//
//	go mod edit -replace outrigger.dev/client=../outrigger/sidecar/clients/go
//	go mod edit -replace outrigger.dev/client=HOST/OWNER/outrigger.git/sidecar/clients/go@main
//
// On github.com, omit ".git". Then run "go mod tidy", with GOPRIVATE=HOST/OWNER if the repository is private.
package outrigger

// Version is the version of this library.
const Version = "0.6.0"
