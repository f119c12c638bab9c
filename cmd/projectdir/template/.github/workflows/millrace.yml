# Tests each change. To deploy as well, set the repository variable MILLRACE_ADDR, and the secrets MILLRACE_TOKEN and MILLRACE_CA (the
# content of ca.crt). A pull request then shows its plan, and a push to main applies it. Both fail if the plan loses data.
name: millrace
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency: millrace-${{ github.ref }}
jobs:
  project:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - run: go install github.com/millrace/millrace/cmd/millrace@latest # or the version of your cluster
      - run: millrace test . --junit junit.xml
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: junit
          path: junit.xml
      - name: Plan or apply
        if: vars.MILLRACE_ADDR != ''
        env:
          MILLRACE_ADDR: ${{ vars.MILLRACE_ADDR }}
          MILLRACE_TOKEN: ${{ secrets.MILLRACE_TOKEN }}
          MILLRACE_CERTS: ${{ runner.temp }}
          CA: ${{ secrets.MILLRACE_CA }}
          ALLOW_DATA_LOSS: '' # the objects that may lose data, such as 'old_orders,yearly'; empty it again after the merge
        run: |
          printf '%s\n' "$CA" > "$MILLRACE_CERTS/ca.crt"
          if [ "$GITHUB_EVENT_NAME" = push ]; then
            millrace apply . --allow-data-loss="$ALLOW_DATA_LOSS"
          else
            millrace plan . --fail-on-loss --allow-data-loss="$ALLOW_DATA_LOSS"
          fi
