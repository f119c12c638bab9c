"""Prints what Django's introspection finds in the database at the URL in argv[1]."""

import sys
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.db import connection

url = urlsplit(sys.argv[1])
database = {"ENGINE": "django.db.backends.postgresql", "NAME": url.path[1:], "USER": url.username, "HOST": url.hostname, "PORT": url.port}
settings.configure(DATABASES={"default": database})
django.setup()

with connection.cursor() as cursor:
    found = connection.introspection
    for table in found.table_names(cursor):
        for c in found.get_table_description(cursor, table):
            print(table, c.name, found.get_field_type(c.type_code, c), c.null_ok, c.comment)
        for name, c in sorted(found.get_constraints(cursor, table).items()):
            print(table, name, c["columns"], c["primary_key"], c["unique"], c["foreign_key"], c["index"])
