# `make rpm` builds this package. tools/packages.py prepares the files, and defines the macros
# kubecarp_version, kubecarp_files and kubecarp_preinst.

# The files are complete, so rpmbuild must not compile them or rewrite their first lines.
%global __os_install_post %{nil}
# The same sources give the same bytes.
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _buildhost kubecarp
%global _binary_payload w6.xzdio

Name: kubecarp
Version: %{kubecarp_version}
Release: 1
Summary: Virtual IP addresses that survive the failure of their host
# The package includes dnspython, pyroute2, prometheus_client, shtab and waitress.
License: Apache-2.0 AND BSD-2-Clause AND ISC AND MPL-2.0 AND ZPL-2.1 AND (GPL-2.0-or-later OR Apache-2.0)
BuildArch: noarch
AutoReqProv: no
# The names with a dot are Red Hat's, and those without one are SUSE's.
Requires: ((python3 >= 3.11 and python3-cryptography) or (python3.12 and python3.12-cryptography) or (python3.11 and python3.11-cryptography) or (python311 and python311-cryptography) or (python312 and python312-cryptography) or (python313 and python313-cryptography))

%description
Two or more hosts share an IP address. They elect the one that has it with CARP,
and another host takes over when it fails.

This package contains the daemon for hosts without Kubernetes.

%install
mkdir -p %{buildroot}
cp -a "%{kubecarp_files}/." %{buildroot}

%files
/usr/sbin/carp-sidecar
/usr/lib/kubecarp
/usr/lib/systemd/system/carp-sidecar.service
/usr/share/bash-completion/completions/carp-sidecar
/usr/share/kubecarp
/usr/share/zsh/site-functions/_carp-sidecar
%doc /usr/share/doc/kubecarp
%doc /usr/share/man/man5/sidecar.toml.5.gz
%doc /usr/share/man/man8/carp-sidecar*.8.gz
%license /usr/share/licenses/kubecarp

%pre -f %{kubecarp_preinst}

%preun
# The argument is 0 for a removal, and 1 for an upgrade.
if [ "$1" = 0 ]; then
    if [ -d /run/systemd/system ]; then
        systemctl stop carp-sidecar.service
    fi
    systemctl --quiet disable carp-sidecar.service
fi
# rpm does not know the compiled modules, so it would leave their folders behind.
find /usr/lib/kubecarp -name __pycache__ -prune -exec rm -r {} + || :

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
fi

%posttrans
# This runs after the files of the previous version are gone. The service cannot write to /usr, so
# it would compile its modules at each start. All files have the same date in every version, so
# Python cannot tell which compiled modules are outdated, and -f replaces them all.
for python in /usr/bin/python3.1[1-9] /usr/bin/python3.[2-9][0-9]; do
    if [ -x "$python" ]; then
        "$python" -I -m compileall -f -q /usr/lib/kubecarp
    fi
done
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    # After a first installation there is no configuration yet, and the service does not run.
    systemctl try-restart carp-sidecar.service || :
fi
