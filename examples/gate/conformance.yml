name: Conformance

on: pull_request

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: standalone
            levels: core,headers,authentication,streams,pull-consumers,push-consumers,key-value,object-store,mirrors-and-sources,extensions
          - name: clusters
            levels: clustering
    steps:
      - name: Check out the pull request, merged into its base
        uses: actions/checkout@v4
        with:
          path: candidate
      - name: Check out the base
        uses: actions/checkout@v4
        with:
          ref: ${{ github.event.pull_request.base.sha }}
          path: control
      - name: Check out refjs
        uses: actions/checkout@v4
        with:
          repository: ${{ vars.REFJS_REPOSITORY }}
          ref: ${{ vars.REFJS_COMMIT }}
          path: refjs
      - uses: actions/setup-go@v5
        with:
          go-version-file: candidate/go.mod
          cache-dependency-path: candidate/go.sum
      - uses: actions/setup-python@v5
        with:
          python-version: "3.15"
      - name: Install refjs
        run: pip install "./refjs[conform]"
      - name: Build both servers
        run: |
          go build -C candidate -o ../candidate-server .
          go build -C control -o ../control-server .
      - name: Compare the servers
        env:
          LEVELS: ${{ matrix.levels }}
        run: |
          refjs conform hunt --budget 10m --seed "$GITHUB_RUN_NUMBER" --level "$LEVELS" \
            --start "$PWD/candidate-server -c {config}" --control "$PWD/control-server -c {config}" \
            --html report.html --junit report.xml --markdown "$GITHUB_STEP_SUMMARY"
      - name: Keep the reports
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: conformance-${{ matrix.name }}
          path: report.*
