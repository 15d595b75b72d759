// Command gcs serves fake-gcs-server in memory, with the bucket "backups": gcs HOST:PORT
package main

import (
	"log"
	"net/http"
	"os"

	"github.com/fsouza/fake-gcs-server/fakestorage"
)

func main() {
	address := os.Args[1]
	server, err := fakestorage.NewServerWithOptions(fakestorage.Options{NoListener: true, PublicHost: address})
	if err != nil {
		log.Fatal(err)
	}
	server.CreateBucketWithOpts(fakestorage.CreateBucketOpts{Name: "backups"})
	log.Fatal(http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// fake-gcs-server takes an upload of the XML API only with a signed URL, and sends no ETag for it.
		if r.Method == http.MethodPut {
			r.URL.RawQuery = "X-Goog-Algorithm=none"
			w.Header().Set("ETag", `"1"`)
		}
		server.HTTPHandler().ServeHTTP(w, r)
	})))
}
