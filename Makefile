# Everything a contributor types. Each target sets up what it needs, from nothing, and does it only once.

VENV   := .venv
PY     := $(VENV)/bin/python
RUN    := $(PY) tests/run.py
PROVIDE := $(PY) -m tools.programs
# Kubernetes' tests have the version of conda-forge's Kubernetes, so they prefer that one.
UPSTREAM := KUBECARP_FROM_SOURCE= PYTHONPATH=operator:sidecar:tests $(PY) -m upstream.run
# The layers that need nothing but Python, those that need a kernel, and those that need Kubernetes.
PURE_LAYERS := unit simulation virtual
HOST_LAYERS := fuzz netns interop
KUBE_LAYERS := api chart cluster
ACCEPTANCE_PARTS := hosts cluster upgrades traffic proofs python chaos sweep upstream
# Half of the tests in tests/acceptance run alone, which takes too long for one job. `proofs` has the files that these two leave.
UPGRADE_FILES := test_upgrade_ or test_migration.py
TRAFFIC_FILES := test_egress.py or test_ingress or never_worse.py or test_node_port_addresses.py
CNI_OPTIONS := --cni="$(CNI)" --cni-folder="$(CNI_FOLDER)"

# Python was upgraded if its packages are gone. Everything is installed again then.
ifneq ($(wildcard $(VENV)),)
$(shell $(PY) -c 'import pip' 2>/dev/null || rm -f $(VENV)/.base $(VENV)/.all)
endif

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help demo check test test-slow test-kubernetes lint format pages site clean
.PHONY: cluster cluster-down cluster-shell cluster-kill cluster-boot
.PHONY: test-upstream acceptance coverage fuzz mutate chaos kubernetes release deb rpm pictures lock
.PHONY: bench bench-clients bench-overload bench-interruptions bench-routers bench-goals bench-cluster bench-cni bench-api bench-apply
.PHONY: bench-scale bench-simulation bench-hosts bench-detour bench-costs bench-programs bench-micro soak programs cluster-programs

help:
	@echo "kubecarp: virtual IP addresses that survive the death of their host"
	@awk -F ':.*## ' '/^## / { print "\n" substr($$0, 4) } /^[a-z -]+:.*## / { printf "  make %-25s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

## Start here

demo: ## watch an address survive the failure of its host (half a minute, needs Python 3.11)
	@tests/setup.sh demo $(VENV)

check: $(VENV)/.all ## run static checks, unit tests, simulated clusters and daemons on a virtual clock
	@$(RUN) --part quick static $(PURE_LAYERS)

test: $(VENV)/.all programs ## run the tests of `make check`, and real sidecars beside ucarp and keepalived
	@$(RUN) --part quick static $(PURE_LAYERS) $(HOST_LAYERS)

test-slow: $(VENV)/.all programs ## run the slow tests of the same layers
	@tests/setup.sh programs cc
	@$(RUN) --part slow $(PURE_LAYERS) $(HOST_LAYERS)

test-kubernetes: $(VENV)/.all programs cluster-programs ## run the tests that need a real API server or cluster
	-@$(PROVIDE)
	@$(RUN) --part quick $(KUBE_LAYERS)

lint: $(VENV)/.all ## run the static checks alone: ruff, mypy, import-linter
	@$(RUN) static

format: $(VENV)/.all ## format the code, and repair what ruff can repair
	@$(VENV)/bin/ruff check --fix-only --quiet
	@$(VENV)/bin/ruff format

pages: $(VENV)/.all ## write the pages of docs/ that are made from code
	@PYTHONPATH=operator:sidecar $(PY) -m tools.pages
	@PYTHONPATH=operator:sidecar $(PY) -m tools.chart_files

site: $(VENV)/.all ## build the manual as a website in build/site, and check all links
	@rm -rf build/pages && mkdir -p build/pages
	@cp -r --parents README.md CHANGELOG.md CONTRIBUTING.md tests/README.md LICENSE docs examples charts/kubecarp/README.md charts/kubecarp/files build/pages
	@$(VENV)/bin/mkdocs build --quiet --strict --config-file docs/mkdocs.yml
	@$(PY) -m pytest -q tests/unit/test_links.py

clean: ## remove everything that the other commands made here
	@rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .import_linter_cache .hypothesis .coverage build dist
	@find operator sidecar tests tools -name __pycache__ -type d -prune -exec rm -rf {} + 2>/dev/null || true

## Try a cluster (without micromamba, the first run builds Kubernetes)

cluster: $(VENV)/.all programs cluster-programs ## start a Kubernetes cluster of three nodes with kubecarp (root)
	@$(PROVIDE)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m lab.clusters.cluster_command up $(CNI_OPTIONS)

cluster-down: ## stop that cluster
	@PYTHONPATH=operator:sidecar:tests $(PY) -m lab.clusters.cluster_command down

cluster-shell: ## open a shell on a client of that cluster, with kubectl
	@PYTHONPATH=operator:sidecar:tests $(PY) -m lab.clusters.cluster_command shell

cluster-kill cluster-boot: ## cut or restore the power of a node: NODE=node-1
	@PYTHONPATH=operator:sidecar:tests $(PY) -m lab.clusters.cluster_command $(@:cluster-%=%) $(NODE)

## Test more (ARGS=--help lists the options of test-upstream, fuzz, mutate and chaos)

test-upstream: $(VENV)/.all programs cluster-programs ## run Kubernetes' own tests, also with MetalLB (root; over an hour)
	@$(UPSTREAM) $(ARGS)

# The Kubernetes layers run whole here, because they get the newest Kubernetes, which is built from source.
acceptance: export KUBECARP_FROM_SOURCE := 1
acceptance: $(VENV)/.all programs cluster-programs ## run the long proofs: upgrades, kubeadm, old kernels, random faults (hours; PARTS=... selects)
	@tests/setup.sh programs chromium qemu-system-x86_64 qemu-system-aarch64 cpio lintian ansible-playbook zsh curl cc
	@tests/setup.sh mutate $(VENV)
	@export KUBECARP_TEST_RESULTS=$$(mktemp); failed=; \
		for part in $(or $(PARTS),$(ACCEPTANCE_PARTS)); do case $$part in \
			hosts) $(RUN) --part acceptance $(PURE_LAYERS) $(HOST_LAYERS) ;; \
			cluster) $(PROVIDE) --all; $(RUN) $(KUBE_LAYERS) ;; \
			upgrades) $(PROVIDE) --all; $(RUN) acceptance --only '$(UPGRADE_FILES)' ;; \
			traffic) $(PROVIDE) --all; $(RUN) acceptance --only '$(TRAFFIC_FILES)' ;; \
			proofs) $(PROVIDE) --all; $(RUN) acceptance --only 'not ($(UPGRADE_FILES) or $(TRAFFIC_FILES))' ;; \
			python) PYTHON=$(PY) .ci/with-python 3.11 test ;; \
			chaos) PYTHONPATH=sidecar:tests $(PY) -m chaos.run ;; \
			sweep) PYTHONPATH=sidecar:tests $(PY) -m chaos.run --sweep ;; \
			upstream) $(UPSTREAM) ;; \
			*) echo "$$part is no part; choose from: $(ACCEPTANCE_PARTS)" >&2; false ;; \
		esac || failed="$${failed:+$$failed, }make acceptance PARTS=$$part"; done; \
		$(RUN) --summary --failed "$$failed"; status=$$?; rm "$$KUBECARP_TEST_RESULTS"; exit $$status

coverage: $(VENV)/.all ## show which lines and branches the unit tests do not reach
	@$(VENV)/bin/coverage run -m pytest -q tests/unit
	@$(VENV)/bin/coverage report

fuzz: $(VENV)/.all ## search for inputs that break a parser
	@PYTHONPATH=operator:sidecar:tests $(PY) -m fuzz $(ARGS)

mutate: $(VENV)/.all ## break the code in random places, and list what no quick test notices
	@tests/setup.sh mutate $(VENV)
	@$(PY) -m tools.mutate $(ARGS)

chaos: $(VENV)/.all programs ## cause random faults (ten minutes; ARGS=--sweep compares with the last release)
	@PYTHONPATH=sidecar:tests $(PY) -m chaos.run $(ARGS)

kubernetes: $(VENV)/.all programs cluster-programs ## install or build Kubernetes, etcd and Helm for the tests
	@$(PROVIDE)

## Package

release: $(VENV)/.all ## write image, chart, manifest and packages to dist/ (root)
	@tests/setup.sh programs buildah mmdebstrap strip rpmbuild
	@PYTHONPATH=operator:sidecar $(PY) -m tools.release
	@tests/setup.sh owner

deb: ## write only the Debian package and the wheel to dist/ (needs dpkg-deb)
	@tests/setup.sh build $(VENV)
	@PYTHONPATH=sidecar $(PY) -m tools.release --only deb

rpm: ## write only the RPM and the wheel to dist/ (needs rpmbuild)
	@tests/setup.sh programs rpmbuild
	@tests/setup.sh build $(VENV)
	@PYTHONPATH=sidecar $(PY) -m tools.release --only rpm

pictures: $(VENV)/.all programs ## take the screenshots in the documentation again (root)
	@tests/setup.sh programs chromium
	@PYTHONPATH=operator:sidecar:tests $(PY) -m lab.hosts.failover_page

lock: ## write requirements.lock again after a change of dependencies (needs uv)
	@uv pip compile --quiet --universal --generate-hashes --all-extras --python-version 3.11 \
		--no-header --no-emit-index-url --output-file requirements.lock pyproject.toml

## Measure, on a quiet machine (most take options, which ARGS=--help lists)

bench: $(VENV)/.all programs ## outages beside keepalived and ucarp (six hours; ARGS=--quick: 15 minutes)
	@PYTHONPATH=sidecar:tests $(PY) -m bench.outages $(ARGS)
ifeq ($(filter -h --help --list --only,$(ARGS)),)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.silent_clients $(if $(findstring --quick,$(ARGS)),--runs=1)
endif

bench-clients: $(VENV)/.all programs ## how long psql, curl and others wait for a former master (nine minutes)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.silent_clients $(ARGS)

bench-overload: $(VENV)/.all programs ## moves under a check that times out on every master (ten minutes)
	@PYTHONPATH=sidecar:tests $(PY) -m bench.overload $(ARGS)

bench-interruptions: $(VENV)/.all programs ## connections that a pause, a lost carrier or a death costs (twelve minutes)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.host_interruptions $(ARGS)

bench-routers: $(VENV)/.all programs ## outages behind two routers, beside keepalived (seven minutes; ARGS=--idle: their idle cost)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.routers $(ARGS)

bench-goals: $(VENV)/.all programs ## the times that tests record (root; ARGS="tests/api tests/cluster" for those)
	@PYTHONPATH=tests $(PY) -m bench.goals $(ARGS)

bench-cluster: $(VENV)/.all programs cluster-programs ## what the faults of a cluster cost (an hour; ARGS=--help lists the variants)
	@$(PROVIDE)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.cluster $(CNI_OPTIONS) $(ARGS)

bench-cni: $(VENV)/.all programs cluster-programs ## failed connections beside a CNI plugin (ten minutes; CNI=NAME CNI_FOLDER=DIR)
	@$(PROVIDE)
	@$(PROVIDE) kube-router
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.cni $(CNI_OPTIONS) $(ARGS)

bench-api: $(VENV)/.all programs cluster-programs ## outages at the address of a control plane, beside kube-vip (an hour; ARGS=--help narrows it)
	@$(PROVIDE)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.api_address $(ARGS)

bench-apply: $(VENV)/.all programs ## the time from kubectl apply to the first reply (two minutes)
	@$(PROVIDE)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.apply

bench-scale: $(VENV)/.all programs ## measure a spread pool on 10 and 100 nodes, beside the last release (over an hour; ARGS=--help names the parts and sizes)
	@$(PROVIDE)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.scale $(ARGS)

bench-simulation: $(VENV)/.all ## 1000 simulated networks of 100 nodes and 255 groups (seven minutes)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.simulation

bench-hosts: $(VENV)/.all programs ## hosts with 8160 addresses or 1000 interfaces (three minutes)
	@PYTHONPATH=sidecar:tests $(PY) -m bench.hosts $(ARGS)

bench-detour: $(VENV)/.all programs ## the detour with 1000 Services and 10 000 pods on 100 nodes (three minutes)
	@$(PROVIDE)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.detour $(ARGS)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.detour_probes
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.detour_slots
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.detour_egress
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.proxy_sync

bench-costs: $(VENV)/.all programs cluster-programs ## what idling and traffic cost, beside the last release and peers (an hour)
	@$(PROVIDE)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.load $(ARGS)

bench-programs: $(VENV)/.all programs ## the start of the plugin and the size of idle operators, beside the last release (two minutes)
	@$(PROVIDE)
	@PYTHONPATH=operator:sidecar:tests $(PY) -m bench.programs

bench-micro: $(VENV)/.all ## the packet path and the engine alone (seconds)
	@PYTHONPATH=sidecar:tests $(PY) -m bench.micro

soak: $(VENV)/.all programs ## whether anything grows in an hour of failovers
	@PYTHONPATH=sidecar:tests $(PY) -m bench.soak $(ARGS)

# What the commands above need

programs:
	@tests/setup.sh programs openssl ip unshare tc ping tcpdump nft ps mkfs.ext4 /usr/lib/systemd/systemd ucarp keepalived radvd conntrackd conntrack iptables /usr/lib/cni/portmap

cluster-programs:
	@tests/setup.sh programs prometheus lua5.1 buildah mmdebstrap strip rpmbuild catatonit containerd runc /usr/lib/cni/bridge iptables ipset

$(VENV)/.base: requirements.lock tests/setup.sh
	@tests/setup.sh base $(VENV)

$(VENV)/.all: requirements.lock pyproject.toml tests/setup.sh
	@tests/setup.sh all $(VENV)
