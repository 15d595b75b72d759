package ecosystem

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Dapr's scheduler and Milvus watch for their whole life, and etcd's client adds their later watchers to that stream.
func TestOldStream(t *testing.T) {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{*endpoint}, Username: "root", Password: "secret"})
	require.NoError(t, err)
	watch := func(key string) clientv3.WatchChan {
		events := client.Watch(t.Context(), key, clientv3.WithCreatedNotify())
		created := <-events
		require.NoError(t, created.Err())
		require.True(t, created.Created)
		return events
	}
	watch("leadership")
	// The TTL is 2 s. Asking whether the token has expired would renew it.
	time.Sleep(4 * time.Second)
	jobs := watch("job")
	_, err = client.Put(t.Context(), "job", "due")
	require.NoError(t, err)
	require.Len(t, (<-jobs).Events, 1)
}
