"""Reflects the shop with SQLAlchemy, runs an application's models in it, and uses psycopg's binary format."""

import enum
import uuid
from decimal import Decimal

import psycopg
import sqlalchemy as sa
from psycopg.types.enum import EnumInfo, register_enum
from sqlalchemy import orm
from sqlalchemy.dialects import postgresql as pg
from steps import RELATIONS, URL, step

engine = sa.create_engine(URL.replace(":", "+psycopg:", 1))
Size = enum.Enum("Size", "s m l")

for name in RELATIONS:
    with step(name) as show, engine.connect() as connection:
        table = sa.Table(name, sa.MetaData(), autoload_with=connection)
        rows = connection.execute(table.select().order_by(table.c[0])).all()
        for i, column in enumerate(table.c):
            show(column.name, repr(column.type), [row[i] for row in rows])


class Base(orm.DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customers"
    id = sa.Column(sa.Integer, primary_key=True)
    email = sa.Column(sa.String(40), unique=True, nullable=False, comment="the login")
    size = sa.Column(sa.Enum(Size, name="fit"), server_default="m")
    token = sa.Column(sa.Uuid, default=uuid.UUID(int=1), index=True)
    profile = sa.Column(sa.JSON)
    tags = sa.Column(pg.ARRAY(sa.Text))
    orders = orm.relationship("Order", cascade="all, delete-orphan", order_by="Order.id")


class Order(Base):
    __tablename__ = "orders"
    id = sa.Column(sa.BigInteger, sa.Identity(), primary_key=True)
    customer = sa.Column(sa.ForeignKey("customers.id", ondelete="CASCADE"))
    net = sa.Column(sa.Numeric(8, 2), sa.CheckConstraint("net > 0"))
    gross = sa.Column(sa.Numeric(8, 2), sa.Computed("net * 1.2", persisted=True))
    placed = sa.Column(sa.DateTime(timezone=True), server_default=sa.func.now())


with step("models") as show, orm.Session(engine) as session:
    Base.metadata.drop_all(engine)
    Base.metadata.create_all(engine)
    session.add_all(Customer(email=f"c{i}", profile={"age": i}, tags=["a", str(i)], orders=[Order(net=Decimal("1.25") * i), Order(net=3)]) for i in (1, 2, 3))
    session.commit()
    try:
        with session.begin_nested():
            session.add(Customer(email="c1"))
    except sa.exc.IntegrityError as error:
        show(error.orig.sqlstate, error.orig.diag.constraint_name)
    upsert = pg.insert(Customer).values(email="c2", size=Size.l)
    show(session.execute(upsert.on_conflict_do_update(index_elements=["email"], set_={"size": upsert.excluded.size}).returning(Customer.id)).all())
    session.delete(session.scalars(sa.select(Customer).where(Customer.profile["age"].as_integer() == 3).with_for_update()).one())
    session.commit()
    for loader in (orm.joinedload, orm.selectinload, orm.subqueryload):
        session.expire_all()
        for c in session.scalars(sa.select(Customer).options(loader(Customer.orders)).where(Customer.tags.contains(["a"])).order_by(Customer.size).limit(5)).unique():
            show(c.email, c.size, c.token, c.profile, [o.gross for o in c.orders])
    running = sa.select(Order.id, sa.func.sum(Order.customer).over(order_by=Order.id)).order_by(Order.id)
    show(list(session.execute(running.execution_options(yield_per=2))))

with step("swap") as show, engine.begin() as connection:
    for text in ["CREATE TABLE next (id INT PRIMARY KEY, name TEXT UNIQUE, n INT)", "ALTER TABLE next ADD UNIQUE (n)", "CREATE INDEX ON next (n, name)",
                 "DROP TABLE IF EXISTS current", "ALTER TABLE next RENAME TO current"]:
        connection.exec_driver_sql(text)

with step("inspection") as show:
    found = sa.inspect(engine)
    for names in (found.get_table_names, found.get_view_names, found.get_materialized_view_names, found.get_sequence_names):
        show(sorted(names()))
    show(found.get_enums("*"))
    show([(d["name"], d["type"]) for d in found.get_domains("depot")])
    for name in ("sales", "customers", "orders", "current"):
        show(found.get_pk_constraint(name), found.get_unique_constraints(name), found.get_foreign_keys(name), [i["name"] for i in found.get_indexes(name)])

with psycopg.connect(URL, autocommit=True) as connection, connection.cursor(binary=True) as cursor:
    register_enum(EnumInfo.fetch(connection, "depot.size"), cursor, Size)
    with step("binary enum") as show:
        show(cursor.execute("SELECT size, sizes, spec FROM items WHERE size = %b", [Size.s]).fetchall())
    with step("binary enums") as show:
        show(cursor.execute("SELECT id FROM items WHERE size = ANY(%b)", [[Size.s, Size.m]]).fetchall())
    with step("binary COPY") as show:
        with cursor.copy('COPY (SELECT * FROM items) TO STDOUT ("format" "binary")') as out:
            data = b"".join(bytes(part) for part in out)
        connection.execute("CREATE TEMPORARY TABLE twin (LIKE items)")
        with cursor.copy("COPY twin FROM STDIN (FORMAT binary)") as into:
            into.write(data)
        show(connection.execute("SELECT * FROM twin ORDER BY id").fetchall())
