# Prepares the hosts with the commands of this release.

cargo() { [ "$1" = build ]; }
apt() { echo ran apt "$@"; }
uptime() { echo ran uptime; }

await() {
    until "$@" > /dev/null 2>&1; do sleep 0.3; done
}

# Prints the last text in the earlier output that matches a pattern.
last() {
    grep -oE "$1" "$TRANSCRIPT" | tail -n 1
}

has_voters() {
    grep -q "$1 of $1 voters up" <<< "$(zooid status)"
}

is_healthy() {
    grep -q "voters up. Any one" <<< "$(zooid status)"
}

# On the workstation: installs the files of `zooid init` on a host, and starts it.
install_member() {
    scp -r "prod/$1" "root@$1:"
    ssh "root@$1" "install -g zooid -m 640 $1/conf/* /etc/zooid && install -o zooid -g zooid -m 640 $1/data/${2:-*} /var/lib/zooid &&
        systemctl restart zooid && rm -r $1"
}

# On the workstation: starts three members, with the arguments as further lines of zoo.cfg.
deploy() {
    zooid init zk1 zk2 zk3 --name prod
    zooid context use prod
    for host in zk3 zk2 zk1; do
        printf '%s\n' "$@" >> "prod/$host/conf/zoo.cfg"
        install_member $host
    done
    await is_healthy
}

# On a host: gives the shell the workstation's contexts, and zoo.cfg in its directory.
log_in() {
    mkdir -p "$SITE/workstation/.config"
    ln -sfn "$SITE/workstation/.config" .config
    ln -sf /etc/zooid/zoo.cfg zoo.cfg
}

# On a host: starts its server in the background.
serve() {
    "$@" zooid serve --config /etc/zooid/zoo.cfg >> server.log 2>&1 &
    echo $! > server.pid
    await zooid ready
}

# Ends the process in NAME.pid.
stop() {
    kill "$(cat "$1.pid")"
    await test ! -e "/proc/$(cat "$1.pid")/cwd"
}

# On a host: starts a new server whose super user has the password `secret`, and adds a context for an administrator.
standalone() {
    log_in
    rm -rf /var/lib/zooid/* operator.token
    printf '%s\n' dataDir=/var/lib/zooid clientPort=2181 api.access=all admin.rateLimiterIntervalInMS=1 \
        DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4= > /etc/zooid/zoo.cfg
    echo digest:super:secret > super.auth
    serve "${@:3}"
    zooid admin create operator -c zoo.cfg
    zooid context remove "$2" 2> /dev/null || true
    zooid context add "$2" --server "$1:2181" --http-server "$1:8080" --admin-file operator.token
    zooid context use prod
}

# On a host: empties it, and starts it with the last invitation.
join() {
    systemctl stop zooid
    rm -rf /var/lib/zooid/*
    zooid serve --config /etc/zooid/zoo.cfg --join "$(invitation)" --no-start
    systemctl start zooid
}

invitation() {
    last '[a-z0-9:,]+/[0-9a-f]{32}'
}

# Prints a field of a node's stat, such as mZxid.
stat_of() {
    zooid cli stat "$1" | sed -n "s/^$2 = //p"
}

export ZOOID_FROM_PASSWORD=secret
