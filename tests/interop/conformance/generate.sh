#!/usr/bin/env bash
# Generates gen/ from the .proto files of the runner's version in go.mod. They are under the Apache License 2.0.
set -euo pipefail
cd "$(dirname "$0")"
PATH="$PWD/../../../node_modules/.bin:$PATH"
go mod download connectrpc.com/conformance
module=$(go list -m -f '{{.Dir}}' connectrpc.com/conformance)
buf build "$module/proto" --exclude-source-info -o - |
  buf generate - --exclude-path connectrpc/conformance/v1/suite.proto --template '{"version":"v2","plugins":[
    {"local":"protoc-gen-es","out":"gen","opt":"target=ts,import_extension=ts,erasable_syntax=true"}]}'
mv gen/connectrpc/conformance/v1/* gen/
rm -r gen/connectrpc
cat "$module/LICENSE" >gen/LICENSE
