name: Set up
description: Installs the package managers that the tests use, and restores Go's caches and the built servers.

inputs:
  cache:
    description: The name of the cache. Jobs that compile in different configurations need different names.
    required: true

runs:
  using: composite
  steps:
    - run: git config --global --add safe.directory '*'
      shell: bash
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - uses: actions/setup-node@v7 # for dynalite, the DynamoDB emulator
      with:
        node-version: 26
    - uses: actions/cache@v6
      with:
        # The last directory holds the Go caches of .ci/test-archive.
        path: |
          ~/.cache/go-build
          /go/pkg/mod
          ~/.cache/quorum-test/bin
          /var/cache/quorum-test/nobody
        key: ${{ inputs.cache }}-${{ hashFiles('**/go.sum', 'internal/test/testserver/released.go', 'internal/test/testserver/leases/*.go') }}
        # The name of a built server includes its version, so an older cache is safe to start from.
        restore-keys: ${{ inputs.cache }}-
