#!/bin/sh
# go test -exec runs each test binary of make test through this script, in its package's directory.
# It restricts a package that test/main-paths.txt lists to the tests named there.
test=$(cd "${0%/kit/*}" && pwd -P) here=$(pwd -P)
names=$(awk -v package="${here#"$test"/}" '$1 == package { for (i = 2; i <= NF; i++) printf "%s%s", n++ ? "|" : "", $i }' "$test/main-paths.txt")
exec "$@" ${names:+"-test.run=^($names)\$"}
