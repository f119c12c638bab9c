#!/usr/bin/env bash
# Django and SQLAlchemy from PyPI, and Active Record from Debian, each with its PostgreSQL driver. There is no server; use "install".
. "$(dirname "$0")/service.sh"

DJANGO=5.2
environment=$cache/$system/$DJANGO

install() {
    debian ruby-activerecord ruby-pg python3-venv
    [ -e "$environment/.done" ] && return
    python3 -m venv "$environment"
    "$environment/bin/pip" install -q "django==$DJANGO.*" 'sqlalchemy==2.0.*' 'psycopg[binary]==3.*'
    touch "$environment/.done"
}

programs() { echo "ORM_PYTHON=$environment/bin/python"; }

service "$@"
