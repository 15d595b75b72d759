// Package ecosystem has the Go tests that test_consumers.py runs, each against a new member.
package ecosystem

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/apis/example/install"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/utils/clock"
)

var (
	endpoint    = flag.String("endpoint", "", "the client URL of an empty cluster")
	listStorage = flag.Bool("list-storage", false, "print the subtests of TestStorage")
)

// The exported tests, except one for the watch cache and six for objects that the API server cannot decode.
var storageTests = map[string]func(*testing.T, *podStore){
	"ClusterScopedWatch":                         func(t *testing.T, s *podStore) { suite.RunTestClusterScopedWatch(s.ctx, t, s) },
	"CompactRevision":                            func(t *testing.T, s *podStore) { suite.RunTestCompactRevision(s.ctx, t, s, s.write, s.compact) },
	"ConditionalDelete":                          func(t *testing.T, s *podStore) { suite.RunTestConditionalDelete(s.ctx, t, s) },
	"ConsistentList":                             func(t *testing.T, s *podStore) { suite.RunTestConsistentList(s.ctx, t, s, s.write, false, true, false) },
	"Create":                                     func(t *testing.T, s *podStore) { suite.RunTestCreate(s.ctx, t, s, s.hasKey) },
	"CreateWithKeyExist":                         func(t *testing.T, s *podStore) { suite.RunTestCreateWithKeyExist(s.ctx, t, s) },
	"CreateWithTTL":                              func(t *testing.T, s *podStore) { suite.RunTestCreateWithTTL(s.ctx, t, s) },
	"DelayedWatchDelivery":                       func(t *testing.T, s *podStore) { suite.RunTestDelayedWatchDelivery(s.ctx, t, s) },
	"DeleteTriggerWatch":                         func(t *testing.T, s *podStore) { suite.RunTestDeleteTriggerWatch(s.ctx, t, s) },
	"DeleteWithConflict":                         func(t *testing.T, s *podStore) { suite.RunTestDeleteWithConflict(s.ctx, t, s) },
	"DeleteWithSuggestion":                       func(t *testing.T, s *podStore) { suite.RunTestDeleteWithSuggestion(s.ctx, t, s) },
	"DeleteWithSuggestionAndConflict":            func(t *testing.T, s *podStore) { suite.RunTestDeleteWithSuggestionAndConflict(s.ctx, t, s) },
	"DeleteWithSuggestionOfDeletedObject":        func(t *testing.T, s *podStore) { suite.RunTestDeleteWithSuggestionOfDeletedObject(s.ctx, t, s) },
	"Get":                                        func(t *testing.T, s *podStore) { suite.RunTestGet(s.ctx, t, s) },
	"GetListNonRecursive":                        func(t *testing.T, s *podStore) { suite.RunTestGetListNonRecursive(s.ctx, t, s.write, s) },
	"GetListRecursivePrefix":                     func(t *testing.T, s *podStore) { suite.RunTestGetListRecursivePrefix(s.ctx, t, s) },
	"GuaranteedUpdate":                           func(t *testing.T, s *podStore) { suite.RunTestGuaranteedUpdate(s.ctx, t, s, s.hasKey) },
	"GuaranteedUpdateChecksStoredData":           func(t *testing.T, s *podStore) { suite.RunTestGuaranteedUpdateChecksStoredData(s.ctx, t, s) },
	"GuaranteedUpdateWithConflict":               func(t *testing.T, s *podStore) { suite.RunTestGuaranteedUpdateWithConflict(s.ctx, t, s) },
	"GuaranteedUpdateWithSuggestionAndConflict":  func(t *testing.T, s *podStore) { suite.RunTestGuaranteedUpdateWithSuggestionAndConflict(s.ctx, t, s) },
	"GuaranteedUpdateWithTTL":                    func(t *testing.T, s *podStore) { suite.RunTestGuaranteedUpdateWithTTL(s.ctx, t, s) },
	"KeySchema":                                  func(t *testing.T, s *podStore) { suite.RunTestKeySchema(s.ctx, t, s) },
	"List":                                       func(t *testing.T, s *podStore) { suite.RunTestList(s.ctx, t, s, s.compact, false, s.lists) },
	"ListContinuation":                           func(t *testing.T, s *podStore) { suite.RunTestListContinuation(s.ctx, t, s, nil) },
	"ListContinuationWithFilter":                 func(t *testing.T, s *podStore) { suite.RunTestListContinuationWithFilter(s.ctx, t, s, nil) },
	"ListInconsistentContinuation":               func(t *testing.T, s *podStore) { suite.RunTestListInconsistentContinuation(s.ctx, t, s, s.compact) },
	"ListPaginationRareObject":                   func(t *testing.T, s *podStore) { suite.RunTestListPaginationRareObject(s.ctx, t, s, nil) },
	"ListPaging":                                 func(t *testing.T, s *podStore) { suite.RunTestListPaging(s.ctx, t, s) },
	"ListResourceVersionMatch":                   func(t *testing.T, s *podStore) { suite.RunTestListResourceVersionMatch(s.ctx, t, s) },
	"NamespaceScopedList":                        func(t *testing.T, s *podStore) { suite.RunTestNamespaceScopedList(s.ctx, t, s) },
	"NamespaceScopedWatch":                       func(t *testing.T, s *podStore) { suite.RunTestNamespaceScopedWatch(s.ctx, t, s) },
	"PreconditionalDeleteWithOnlySuggestionPass": func(t *testing.T, s *podStore) { suite.RunTestPreconditionalDeleteWithOnlySuggestionPass(s.ctx, t, s) },
	"PreconditionalDeleteWithSuggestion":         func(t *testing.T, s *podStore) { suite.RunTestPreconditionalDeleteWithSuggestion(s.ctx, t, s) },
	"ProgressNotify":                             func(t *testing.T, s *podStore) { suite.RunOptionalTestProgressNotify(s.ctx, t, s, s.write) },
	"SendInitialEventsBackwardCompatibility":     func(t *testing.T, s *podStore) { suite.RunSendInitialEventsBackwardCompatibility(s.ctx, t, s) },
	"Stats":                                      func(t *testing.T, s *podStore) { suite.RunTestStats(s.ctx, t, s, s.codec, s, false) },
	"TransformationFailure":                      func(t *testing.T, s *podStore) { suite.RunTestTransformationFailure(s.ctx, t, s) },
	"UnconditionalDelete":                        func(t *testing.T, s *podStore) { suite.RunTestUnconditionalDelete(s.ctx, t, s) },
	"ValidateDeletionWithOnlySuggestionValid":    func(t *testing.T, s *podStore) { suite.RunTestValidateDeletionWithOnlySuggestionValid(s.ctx, t, s) },
	"ValidateDeletionWithSuggestion":             func(t *testing.T, s *podStore) { suite.RunTestValidateDeletionWithSuggestion(s.ctx, t, s) },
	"Watch":                                      func(t *testing.T, s *podStore) { suite.RunTestWatch(s.ctx, t, s) },
	"WatchContextCancel":                         func(t *testing.T, s *podStore) { suite.RunTestWatchContextCancel(s.ctx, t, s) },
	"WatchDeleteEventObjectHaveLatestRV":         func(t *testing.T, s *podStore) { suite.RunTestWatchDeleteEventObjectHaveLatestRV(s.ctx, t, s) },
	"WatchDispatchBookmarkEvents":                func(t *testing.T, s *podStore) { suite.RunTestWatchDispatchBookmarkEvents(s.ctx, t, s, false) },
	"WatchError":                                 func(t *testing.T, s *podStore) { suite.RunTestWatchError(s.ctx, t, s) },
	"WatchErrorIsBlockingFurtherEvents":          func(t *testing.T, s *podStore) { suite.RunWatchErrorIsBlockingFurtherEvents(s.ctx, t, s) },
	"WatchFromNonZero":                           func(t *testing.T, s *podStore) { suite.RunTestWatchFromNonZero(s.ctx, t, s) },
	"WatchFromZero":                              func(t *testing.T, s *podStore) { suite.RunTestWatchFromZero(s.ctx, t, s, s.compact) },
	"WatchInitializationSignal":                  func(t *testing.T, s *podStore) { suite.RunTestWatchInitializationSignal(s.ctx, t, s) },
	"WatchListMatchSingle":                       func(t *testing.T, s *podStore) { suite.RunWatchListMatchSingle(s.ctx, t, s) },
	"WatchSemanticInitialEventsExtended":         func(t *testing.T, s *podStore) { suite.RunWatchSemanticInitialEventsExtended(s.ctx, t, s) },
	"WatchSemantics":                             func(t *testing.T, s *podStore) { suite.RunWatchSemantics(s.ctx, t, s) },
	"WatcherTimeout":                             func(t *testing.T, s *podStore) { suite.RunTestWatcherTimeout(s.ctx, t, s) },
}

func TestMain(m *testing.M) {
	flag.Parse()
	if !*listStorage {
		m.Run()
		return
	}
	for name := range storageTests {
		fmt.Println(name)
	}
}

func TestStorage(t *testing.T) {
	for name, test := range storageTests {
		t.Run(name, func(t *testing.T) { test(t, newPodStore(t)) })
	}
}

// podStore is the API server's store, and also its transformer, which tests replace.
type podStore struct {
	storage.Interface
	value.Transformer
	ctx    context.Context
	client *clientv3.Client
	codec  runtime.Codec
	lists  *suite.KubernetesRecorder
}

func newPodStore(t *testing.T) *podStore {
	client, err := kubernetes.New(clientv3.Config{Endpoints: []string{*endpoint}})
	require.NoError(t, err)
	scheme := runtime.NewScheme()
	install.Install(scheme)
	s := &podStore{
		Transformer: suite.NewPrefixTransformer([]byte("test!"), false),
		ctx:         t.Context(),
		client:      client.Client,
		codec:       serializer.NewCodecFactory(scheme).LegacyCodec(examplev1.SchemeGroupVersion),
		lists:       suite.NewKubernetesRecorder(client.Kubernetes),
	}
	client.Kubernetes, client.KV = s.lists, suite.NewKVRecorder(client.KV, s.lists)
	pod, list := func() runtime.Object { return &example.Pod{} }, func() runtime.Object { return &example.PodList{} }
	var versions storage.APIObjectVersioner
	s.Interface, err = etcd3.New(client, etcd3.NewCompactor(s.client, 0, clock.RealClock{}, nil), s.codec, pod, list, "", "/pods/",
		schema.GroupResource{Resource: "pods"}, s, etcd3.LeaseManagerConfig{ReuseDurationSeconds: 1, MaxObjectCount: 1000}, etcd3.NewDefaultDecoder(s.codec, versions), versions)
	require.NoError(t, err)
	return s
}

func (s *podStore) UpdatePrefixTransformer(change suite.PrefixTransformerModifier) func() {
	before := s.Transformer
	s.Transformer = change(suite.NewPrefixTransformer([]byte("test!"), false))
	return func() { s.Transformer = before }
}

func (s *podStore) hasKey(ctx context.Context, t *testing.T, key string) {
	found, err := s.client.Get(ctx, key)
	require.NoError(t, err)
	require.Len(t, found.Kvs, 1)
}

func (s *podStore) write(ctx context.Context, t *testing.T) int64 {
	put, err := s.client.Put(ctx, "unrelated", "")
	require.NoError(t, err)
	return put.Header.Revision
}

func (s *podStore) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	revision, err := strconv.ParseInt(resourceVersion, 10, 64)
	require.NoError(t, err)
	_, _, _, err = etcd3.Compact(ctx, s.client, 0, revision)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return s.CompactRevision() == revision }, time.Minute, 10*time.Millisecond)
}
