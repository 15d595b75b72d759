{
  "revision": 8,
  "keys": {
    "a/before": "archived",
    "a/result": null,
    "a/counter": "0",
    "a/plain": "kept at a lower revision",
    "a/after": "the confirmation"
  },
  "hash": 2816528081,
  "extract": "{\"keys\":4,\"revision\":8,\"time\":\"2027-01-01T05:45:20.038Z\"}\n{\"key\":\"a/after\",\"value\":\"the confirmation\"}\n{\"key\":\"a/before\",\"value\":\"archived\"}\n{\"key\":\"a/counter\",\"value\":\"0\"}\n{\"key\":\"a/plain\",\"value\":\"kept at a lower revision\"}\n"
}
