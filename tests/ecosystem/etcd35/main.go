// Command etcd35 is the released etcd 3.5 server, as a source for migrations.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
