#!/usr/bin/env bash
# Regenerates wire/ after a change of the .proto files. Needs protoc and go.
set -euo pipefail
cd "$(dirname "$0")"
plugins=$(mktemp -d)
trap 'rm -r "$plugins"' EXIT
GOBIN=$plugins go install google.golang.org/protobuf/cmd/protoc-gen-go # The version in go.mod.
GOBIN=$plugins go install google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2
GOBIN=$plugins go install github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto # The version in go.mod.
PATH=$plugins:$PATH
module=outrigger.dev/client
files=(outrigger/v1/consensus.proto outrigger/v1/session.proto)
flags=(--go-vtproto_out=. --go-vtproto_opt="module=$module,features=marshal+unmarshal+size+pool")
for reused in Commands Command; do
  flags+=(--go-vtproto_opt="pool=$module/wire.$reused")
done
for file in "${files[@]}"; do
  flags+=(--go_opt="M$file=$module/wire" --go-grpc_opt="M$file=$module/wire" --go-vtproto_opt="M$file=$module/wire")
done
protoc -I ../../proto/proto --go_out=. --go-grpc_out=. --go_opt=module="$module" --go-grpc_opt=module="$module" "${flags[@]}" "${files[@]}"
