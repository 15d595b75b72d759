package main

import (
	"fmt"
	"net/http"
	"os"
	"time"
)

// component is a process of the cluster and how it is asked whether it is well.
type component struct {
	process
	health string // a URL within its network that answers 200; "" if being alive is all that can be asked
}

// dataStore is the store that the API server stands on: etcd, or Outrigger if `up` was told so. Its data are worth nothing once
// the cluster is down, so etcd does not wait for the disk; Outrigger has no such setting.
func (c cluster) dataStore() component {
	if outrigger := c.outrigger(); outrigger != "" {
		return component{health: "http://127.0.0.1:2381/readyz", process: process{name: "outrigger", within: control, args: []string{
			outrigger, "run", "--name=store-0", "--data-dir", c.path("outrigger"), "--found",
			"--listen-client=127.0.0.1:2379", "--listen-peer=127.0.0.1:2380", "--listen-http=127.0.0.1:2381",
		}}}
	}
	return component{health: etcdURL + "/health", process: process{name: "etcd", within: control, args: []string{
		c.built("etcd", "etcd"), "--data-dir", c.path("etcd"), "--unsafe-no-fsync",
		"--listen-client-urls", etcdURL, "--advertise-client-urls", etcdURL,
		"--listen-peer-urls", "http://127.0.0.1:2380", "--initial-advertise-peer-urls", "http://127.0.0.1:2380",
		"--initial-cluster", "default=http://127.0.0.1:2380",
	}}}
}

// outrigger is the program that is the data store; "" if etcd is.
func (c cluster) outrigger() string {
	kept, err := os.ReadFile(c.path(storeFile))
	if err != nil {
		return "" // `up` has not prepared anything yet: then nothing runs either.
	}
	return string(kept)
}

// keepStore keeps the choice of the data store for as long as the cluster stands.
func (c cluster) keepStore() error {
	if _, err := os.Stat(c.path(storeFile)); err == nil {
		return nil
	}
	outrigger := os.Getenv("OUTRIGGER_CLUSTER_STORE_PROGRAM")
	if outrigger != "" {
		if _, err := os.Stat(outrigger); err != nil {
			return fmt.Errorf("the data store: %w: run `make build` first", err)
		}
	}
	return os.WriteFile(c.path(storeFile), []byte(outrigger), 0o644)
}

func (c cluster) apiServer() component {
	policy := c.path("apiserver", "audit-policy.yaml")
	return component{health: apiServerURL + "/readyz", process: process{name: "kube-apiserver", within: control, files: []string{policy}, args: []string{
		c.built("kubernetes", "kube-apiserver"),
		"--etcd-servers=" + etcdURL,
		"--advertise-address=" + controlAddress,
		"--service-cluster-ip-range=" + serviceNetwork,
		"--authorization-mode=Node,RBAC",
		"--enable-admission-plugins=NodeRestriction",
		"--allow-privileged=true",
		featureGates,
		"--client-ca-file=" + c.certificate("ca"),
		"--requestheader-client-ca-file=" + c.certificate(frontProxyAuthority),
		"--requestheader-username-headers=X-Remote-User",
		"--requestheader-group-headers=X-Remote-Group",
		"--requestheader-extra-headers-prefix=X-Remote-Extra-",
		"--tls-cert-file=" + c.certificate("apiserver"),
		"--tls-private-key-file=" + c.key("apiserver"),
		"--kubelet-certificate-authority=" + c.certificate("ca"),
		"--kubelet-client-certificate=" + c.certificate("apiserver-kubelet-client"),
		"--kubelet-client-key=" + c.key("apiserver-kubelet-client"),
		// The nodes' names are in no DNS.
		"--kubelet-preferred-address-types=InternalIP",
		"--service-account-issuer=https://kubernetes.default.svc." + clusterDomain,
		"--service-account-key-file=" + c.key("service-accounts"),
		"--service-account-signing-key-file=" + c.key("service-accounts"),
		"--audit-policy-file=" + policy,
		"--audit-log-path=" + c.path(logsDir, "audit.log"),
		// The scenarios read the log by offset, so it must not be rotated during a run of all of them.
		"--audit-log-maxsize=4000",
		"--audit-log-maxbackup=1",
	}}}
}

// controllers are the control plane's other parts. They need the API server, and no other.
func (c cluster) controllers() []component {
	config := func(name string) []string {
		file := c.kubeconfig(name)
		return []string{"--kubeconfig=" + file, "--authentication-kubeconfig=" + file, "--authorization-kubeconfig=" + file, "--leader-elect=false"}
	}
	corefile := c.path("coredns", "Corefile")
	return []component{
		{health: "https://127.0.0.1:10257/healthz", process: process{name: "kube-controller-manager", within: control, args: append(
			[]string{c.built("kubernetes", "kube-controller-manager"),
				"--root-ca-file=" + c.certificate("ca"),
				"--service-account-private-key-file=" + c.key("service-accounts"),
				"--use-service-account-credentials=true",
				"--cluster-signing-cert-file=" + c.certificate("ca"),
				"--cluster-signing-key-file=" + c.key("ca"),
				// A lost node shows after four missed reports (the kubelets' configuration), not after 50 s.
				"--node-monitor-grace-period=16s",
				"--node-monitor-period=2s",
				// Its own brake of 20 requests a second is what a new cluster waits longest for.
				"--kube-api-qps=200", "--kube-api-burst=400"},
			config("kube-controller-manager")...)}},
		{health: "https://127.0.0.1:10259/healthz", process: process{name: "kube-scheduler", within: control, args: append(
			[]string{c.built("kubernetes", "kube-scheduler")}, config("kube-scheduler")...)}},
		{health: "http://" + controlAddress + ":8181/ready", process: process{name: "coredns", within: control, files: []string{corefile},
			args: []string{c.built("coredns", "coredns"), "-conf", corefile}}},
		{process: process{name: "provisioner", within: control, args: []string{
			c.built("provisioner", "provisioner"), "-kubeconfig", c.kubeconfig("provisioner"), "-volumes", c.path("%s", "volumes")}}},
	}
}

func (c cluster) runtime(n node) component {
	config := c.path(n.name, "containerd.toml")
	return component{process: process{name: "containerd." + n.name, within: n.name, files: []string{config}, args: []string{
		c.built("containerd", "containerd"), "--config", config}}}
}

// featureGates turns on what Kubernetes has by default from 1.35, so that the scenarios see the same in both of its builds.
const featureGates = "--feature-gates=HostnameOverride=true"

// privateDevicePlugins runs a kubelet with its own /var/lib/kubelet. The device plugin socket is there whatever
// --root-dir says, and kubelets that start together race for it. All other mounts stay shared with containerd.
const privateDevicePlugins = `mount --make-slave /var/lib && mkdir -p /var/lib/kubelet && ` +
	`mount -t tmpfs -o mode=755 tmpfs /var/lib/kubelet && exec "$@"`

// agents are a node's parts that need the API server.
func (c cluster) agents(n node) []component {
	kubelet, proxy := c.path(n.name, "kubelet.yaml"), c.path(n.name, "kube-proxy.yaml")
	return []component{
		{health: "http://127.0.0.1:10248/healthz", process: process{name: "kubelet." + n.name, within: n.name, files: []string{kubelet}, args: []string{
			"unshare", "--mount", "--propagation", "unchanged", "sh", "-c", privateDevicePlugins, "kubelet",
			c.built("kubernetes", "kubelet"),
			"--config=" + kubelet,
			"--kubeconfig=" + c.kubeconfig("kubelet."+n.name),
			"--root-dir=" + c.path(n.name, "kubelet"),
			"--hostname-override=" + n.name,
			featureGates,
			"--node-ip=" + n.address}}},
		{health: "http://127.0.0.1:10256/healthz", process: process{name: "kube-proxy." + n.name, within: n.name, files: []string{proxy}, args: []string{
			c.built("kubernetes", "kube-proxy"), "--config=" + proxy, "--hostname-override=" + n.name}}},
	}
}

// policyControllers enforce NetworkPolicies, one on each node. Each reads its Node when it starts.
func (c cluster) policyControllers() []component {
	var all []component
	for _, n := range nodes() {
		all = append(all, component{process: process{name: "netpol." + n.name, within: n.name, args: []string{
			c.built("netpol", "netpol"), "-kubeconfig", c.kubeconfig("netpol"), "-node", n.name, "-services", serviceNetwork}}})
	}
	return all
}

// components are all of them, in the order of their start.
func (c cluster) components() []component {
	all := []component{c.dataStore(), c.apiServer()}
	all = append(all, c.controllers()...)
	for _, n := range nodes() {
		all = append(append(all, c.runtime(n)), c.agents(n)...)
	}
	return append(all, c.policyControllers()...)
}

// well asks a component whether it is. The answer is "" if so.
func (c cluster) well(p component) string {
	if _, alive := c.running(p.name); !alive {
		return "ended"
	}
	if p.health == "" {
		return ""
	}
	client := http.Client{Transport: c.transport(p.within, nil), Timeout: 2 * time.Second}
	defer client.CloseIdleConnections()
	response, err := client.Get(p.health)
	if err != nil {
		return "does not answer"
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "answers " + response.Status
	}
	return ""
}
