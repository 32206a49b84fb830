# Runs the real cluster and the long proofs of `make acceptance`, once a week. A release waits for them too.
# Each part is a job of its own, because GitHub ends a job after six hours.
name: acceptance
on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  acceptance:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [hosts, cluster, upgrades, traffic, proofs, python, chaos, sweep, upstream]
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # The upgrades and the sweep need the earlier releases.
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      # A test of the demo makes a user namespace without root, which Ubuntu restricts.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: sudo env CI=true PATH="$PATH" make acceptance PARTS="$PART"
        env:
          PART: ${{ matrix.part }}
