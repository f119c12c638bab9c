# The life of a server, for the scripts beside this file, which source it. README.md tells how they are used.
#
# A script defines install and start, and ends with: service "$@". Within start:
#   $dir               the server's folder; its output goes to $dir/log
#   port [GIVEN]       prints the port that was given, else a free one
#   run CMD...         starts a process that lives as long as the service; AS=USER runs it as that user where root may not
#   await CMD...       repeats a check until it succeeds; ends the service if a process has ended or after $PATIENCE seconds
#   url NAME VALUE     a line for whoever started the service
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
system=$(basename "$0" .sh)
cache=${MILLRACE_SYSTEMS_CACHE:-/var/tmp/millrace-systems}
PATIENCE=${PATIENCE:-180}

# Cassandra, Hadoop and Spark do not run on Java 25, so all Java programs get the version that maven installs.
export JAVA_HOME=/usr/lib/jvm/java-17-openjdk-$(dpkg --print-architecture)
PATH=$JAVA_HOME/bin:$PATH

service() {
    case ${1:-start} in
        start) begin ;;
        stop) end ;;
        install) installed; programs ;;
        supervise) supervise "$2" "$3" ;;
        *) echo "usage: [PORT=N] [DATA=DIR] [OWNER=PID] $0 [start|stop|install]" >&2; exit 2 ;;
    esac
}

# ---- For install ---------------------------------------------------------------------------------

# programs prints NAME=value lines after an installation. A script that installs a client program overrides it.
programs() { :; }

installed() {
    mkdir -p "$cache"
    [ -O "$cache" ] || { echo "$cache belongs to another user; set MILLRACE_SYSTEMS_CACHE to a directory of your own" >&2; exit 1; }
    (flock 9; install >&2) 9> "$cache/$system.lock"
}

# debian PACKAGE...: those that are missing; RUNLEVEL=1 keeps them from starting servers of their own.
debian() {
    local package missing=()
    for package; do
        dpkg-query -W -f '${Status}' "$package" 2> /dev/null | grep -q ' installed' || missing+=("$package")
    done
    [ ${#missing[@]} = 0 ] && return
    local get=(env RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y --no-install-recommends)
    (
        flock 8 # the timeout covers only dpkg's lock, not that of apt-get update
        "${get[@]}" "${missing[@]}" || { apt-get update && "${get[@]}" "${missing[@]}"; }
    ) 8> "$cache/apt.lock"
}

# conda DIRECTORY PACKAGE[=VERSION]...: installs packages from conda-forge into $cache/DIRECTORY.
conda() {
    local prefix=$cache/$1
    shift
    [ -e "$prefix/.done" ] && return
    command -v micromamba > /dev/null || { echo "$system needs micromamba on the PATH to install $* from conda-forge"; exit 1; }
    rm -rf "$prefix"
    flock "$cache/conda.lock" micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "$@"
    touch "$prefix/.done"
}

# maven GROUP:ARTIFACT:VERSION[:CLASSIFIER]...: the jars with all that they need; $(classpath) names them.
maven() {
    local coordinates group artifact version classifier folder=$cache/$system
    debian openjdk-17-jdk-headless
    mkdir -p "$folder"
    {
        echo '<project><modelVersion>4.0.0</modelVersion><groupId>peers</groupId>'
        echo "<artifactId>$system</artifactId><version>1</version><packaging>pom</packaging><dependencies>"
        for coordinates; do
            IFS=: read -r group artifact version classifier <<< "$coordinates"
            echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version>${classifier:+<classifier>$classifier</classifier>}</dependency>"
        done
        echo '</dependencies></project>'
    } > "$folder/pom.new"
    if [ -s "$folder/classpath" ] && cmp -s "$folder/pom.new" "$folder/pom.xml"; then return; fi
    flock "$cache/m2.lock" mvn -q -B -f "$folder/pom.new" -Dmaven.repo.local="$cache/m2" dependency:build-classpath \
        -Dmdep.outputFile="$folder/classpath" -Dmdep.pathSeparator=:
    mv "$folder/pom.new" "$folder/pom.xml"
}

classpath() { cat "$cache/$system/classpath"; }

# golang PACKAGE@VERSION: built into $cache/$system/VERSION, within a module of its own, as "go install" refuses what has replacements.
golang() {
    local folder=$cache/$system/${1##*@}
    [ -e "$folder/.done" ] && return
    mkdir -p "$folder"
    (
        cd "$folder"
        [ -e go.mod ] || go mod init peers
        go get -tool "$1"
        go build -o . "${1%@*}"
    )
    touch "$folder/.done"
}

# ---- Start and stop ------------------------------------------------------------------------------

# owner prints whose end stops the service: $OWNER, else the process that called the script. A subshell, as $(...) makes, has its
# parent's command line and stands for that.
owner() {
    local pid=$PPID parent
    while parent=$(awk '$1 == "PPid:" { print $2 }' "/proc/$pid/status") && cmp -s "/proc/$pid/cmdline" "/proc/$parent/cmdline"; do
        pid=$parent
    done
    echo "${OWNER:-$pid}"
}

begin() {
    installed
    local folder=${DATA:-} supervisor
    [ -n "$folder" ] && mkdir -p "$folder" || folder=$(mktemp -d "${TMPDIR:-/tmp}/millrace-$system.XXXXXX")
    rm -f "$folder/urls" "$folder/urls.new"
    setsid bash "$0" supervise "$folder" "$(owner)" < /dev/null > "$folder/log" 2>&1 &
    supervisor=$!
    until [ -e "$folder/urls" ]; do
        if ! kill -0 "$supervisor" 2> /dev/null; then
            echo "$system did not start:" >&2
            tail -n 30 "$folder/log" >&2
            [ -n "${DATA:-}" ] || rm -rf "$folder"
            exit 1
        fi
        sleep 0.05
    done
    cat "$folder/urls"
}

# end stops what the calling process has started with this script.
end() {
    local file mine pid supervisor
    mine=$(owner)
    for file in "${TMPDIR:-/tmp}/millrace-$system".*/supervisor ${DATA:+"$DATA/supervisor"}; do
        [ -e "$file" ] && read -r supervisor pid < "$file" && [ "$pid" = "$mine" ] || continue
        kill "$supervisor" 2> /dev/null || continue
        tail --pid="$supervisor" -f /dev/null
    done
}

supervise() {
    dir=$1
    echo "$$ $2" > "$dir/supervisor"
    trap finish EXIT
    trap 'exit 143' TERM INT HUP
    rm -f "$dir/ports.used"
    start
    [ ! -e "$dir/ports.used" ] || mv "$dir/ports.used" "$dir/ports"
    mv "$dir/urls.new" "$dir/urls"
    tail --pid="$2" -f /dev/null &
    wait -n || true # the owner or a process has ended
}

processes=()

run() {
    local as=()
    if [ -n "${AS:-}" ] && [ "$(id -u)" = 0 ]; then
        chown -R "$AS" "$dir"
        as=(--reuid "$AS" --regid "$AS" --init-groups)
    fi
    setpriv "${as[@]}" --pdeathsig TERM "$@" &
    processes+=($!)
}

finish() {
    trap '' TERM INT HUP
    local all pid deadline=$((SECONDS + 20))
    all=$(descendants $$)
    for pid in "${processes[@]}"; do kill "$pid" 2> /dev/null || true; done
    for pid in "${processes[@]}"; do
        while kill -0 "$pid" 2> /dev/null && [ $SECONDS -lt $deadline ]; do sleep 0.05; done
    done
    for pid in $all; do kill -9 "$pid" 2> /dev/null || true; done
    rm -f "$dir/supervisor"
    if [ -e "$dir/urls" ] && [ -z "${DATA:-}" ]; then rm -rf "$dir"; fi
}

descendants() {
    local child
    for child in $(pgrep -P "$1"); do
        echo "$child"
        descendants "$child"
    done
}

# ---- For start -----------------------------------------------------------------------------------

# Ports are below the range that the kernel uses for outgoing connections. They are recorded in the order of the calls, so a
# server that restarts with the same DATA gets the same ports.
port() {
    local candidate=${1:-}
    touch "$dir/ports" "$dir/ports.used"
    [ -n "$candidate" ] || candidate=$(sed -n "$(($(wc -l < "$dir/ports.used") + 1))p" "$dir/ports")
    if [ -z "$candidate" ]; then
        while candidate=$(next_port); listening "$candidate"; do :; done
    fi
    echo "$candidate" | tee -a "$dir/ports.used"
}

# next_port counts through the range for all servers of the machine. A port without a listener may still belong to a server that is
# starting, or that a test has killed and will restart.
next_port() {
    (
        flock 9
        local last next
        read -r last < "$cache/ports.last" || true
        next=$(((${last:-0} + 1) % 12000))
        echo "$next" > "$cache/ports.last"
        echo $((20000 + next))
    ) 9>> "$cache/ports.last"
}

listening() { (exec 3<> "/dev/tcp/127.0.0.1/$1") 2> /dev/null; }

logged() { grep -q -- "$1" "$dir/log"; }

await() {
    local pid deadline=$((SECONDS + PATIENCE))
    until "$@" > /dev/null 2>&1; do
        for pid in "${processes[@]}"; do kill -0 "$pid" 2> /dev/null || { echo "a process ended"; exit 1; }; done
        [ $SECONDS -lt $deadline ] || { echo "not ready after $PATIENCE s: $*"; exit 1; }
        sleep 0.1
    done
}

url() { echo "$1=$2" >> "$dir/urls.new"; }
