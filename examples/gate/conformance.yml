name: Conformance

on: pull_request

permissions:
  contents: read

env:
  # Name the repository and the commit of refjs here. A pull request from a fork may not get repository variables.
  REFJS: git+https://github.com/OWNER/refjs@COMMIT

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - name: Check out the pull request, merged into its base
        uses: actions/checkout@v7
        with:
          path: candidate
          fetch-depth: 2
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: candidate/go.mod
          cache-dependency-path: candidate/go.sum
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - name: Install refjs
        run: pip install "refjs[conform] @ $REFJS"
      - name: Build both servers
        run: |
          git -C candidate worktree add --detach ../control HEAD^
          git -C candidate diff HEAD^ HEAD > change.diff
          go build -C candidate -cover -o ../candidate-server .
          go build -C control -o ../control-server .
      - name: Compare the servers
        env:
          LEVELS: core,headers,authentication,streams,pull-consumers,push-consumers,key-value,object-store,mirrors-and-sources,clustering,extensions
        run: |
          refjs conform hunt --budget 20m --seed "$GITHUB_RUN_NUMBER" --level "$LEVELS" \
            --start "$PWD/candidate-server -c {config}" --control "$PWD/control-server -c {config}" \
            --diff change.diff --coverage coverage \
            --html report.html --junit report.xml --markdown "$GITHUB_STEP_SUMMARY"
      - name: Keep the reports
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: conformance
          path: report.*
