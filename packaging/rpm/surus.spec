# scripts/package defines the macros `surus_version`, `surus_release` and `surus_tree`. The tree is already stripped and
# compressed.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name: surus
Version: %{surus_version}
Release: %{surus_release}
Summary: High availability for PostgreSQL, with Patroni's interfaces
License: Apache-2.0
Requires(pre): /usr/sbin/useradd

%description
Surus runs a PostgreSQL primary and its replicas, and promotes a replica when
the primary fails. It accepts Patroni's configuration files and provides
Patroni's REST API. The nodes agree on the primary with Raft, so no etcd,
Consul or ZooKeeper is needed.

%install
cp -a "%{surus_tree}/." "%{buildroot}"
mkdir -p "%{buildroot}/etc/surus"

%pre
# The PostgreSQL packages create the same user, but a witness has none of them.
getent group postgres >/dev/null || groupadd --system --non-unique --gid 26 postgres
getent passwd postgres >/dev/null || useradd --system --non-unique --uid 26 --gid postgres --no-create-home \
    --home-dir /var/lib/pgsql --shell /bin/bash --comment "PostgreSQL Server" postgres

%post
# The service is neither enabled nor restarted. A new host has no configuration, and a restart would restart PostgreSQL.
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true

%preun
# The argument is 0 for a removal and 1 for an upgrade.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now surus-backup.timer surus-first-backup.service surus-verify.timer surus.service
fi

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true

%files
# The setgid bit lets the daemon read the files that root copies into the directory.
%dir %attr(2750, root, postgres) /etc/surus
/usr/bin/*
/usr/lib/systemd/system/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
/usr/share/man/man1/*
%doc /usr/share/doc/surus
%license /usr/share/licenses/surus
