{#
  Makes dbt-postgres rebuild models in place. Copy this file into the macros directory of a dbt project.

  By default, dbt builds a model under a temporary name, renames it, and drops the old relation with CASCADE. That also drops the views, alerts and
  sinks that read the model. With these macros, dbt keeps them, or fails before it drops anything.
#}

{# Returns the names of the views that read a relation. #}
{% macro millrace_readers(relation) %}
  {% if relation is none %}{{ return([]) }}{% endif %}
  {% set rows = run_query(
    "SELECT DISTINCT reader.relname FROM pg_depend d"
    ~ " JOIN pg_rewrite r ON r.oid = d.objid JOIN pg_class reader ON reader.oid = r.ev_class"
    ~ " WHERE d.refobjid = to_regclass('" ~ (relation | string | replace("'", "''")) ~ "') AND reader.oid <> d.refobjid ORDER BY 1") %}
  {{ return(rows.columns[0].values() | list) }}
{% endmacro %}

{# Returns the name and the type of each column of a table. #}
{% macro millrace_columns(relation) %}
  {{ return(run_query(
    "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attnum > 0 AND NOT attisdropped"
    ~ " AND attrelid = to_regclass('" ~ (relation | string | replace("'", "''")) ~ "') ORDER BY attnum").rows) }}
{% endmacro %}

{# Runs statements that update an existing model, with the model's hooks, grants and descriptions. #}
{% macro millrace_update(relation, statements) %}
  {{ run_hooks(pre_hooks, inside_transaction=false) }}
  {{ run_hooks(pre_hooks, inside_transaction=true) }}
  {% call statement('main') %}{{ config.get('sql_header') or '' }} {{ statements }}{% endcall %}
  {% do apply_grants(relation, config.get('grants'), should_revoke=true) %}
  {% do persist_docs(relation, model) %}
  {{ run_hooks(post_hooks, inside_transaction=true) }}
  {% do adapter.commit() %}
  {{ run_hooks(post_hooks, inside_transaction=false) }}
  {{ return({'relations': [relation]}) }}
{% endmacro %}

{# By default, a table gets the key of its query as its primary key. Later runs could then add neither a NULL nor a second row for a key. #}
{% macro postgres__create_table_as(temporary, relation, sql) %}
  {% if config.get('contract', {}).enforced %}
    {{ dbt.postgres__create_table_as(temporary, relation, sql) }}
  {% else %}
    {{ config.get('sql_header') or '' }}
    CREATE {{ 'TEMPORARY' if temporary }} TABLE {{ relation }} WITH (key = '') AS (
      {{ sql }}
    );
  {% endif %}
{% endmacro %}

{# dbt calls this for a materialized view on --full-refresh. #}
{% macro postgres__get_replace_sql(existing, target, sql) %}
  {% if existing.is_materialized_view and target.is_materialized_view %}
    CREATE OR REPLACE MATERIALIZED VIEW {{ target }} {{ 'WITH (allow_data_loss = true)' if var('allow_data_loss', false) }} AS {{ sql }}
    ;
    ALTER MATERIALIZED VIEW {{ target }} WAIT FOR REPLACEMENT
  {% else %}
    {% do millrace_require_no_readers(existing) %}
    {{ default__get_replace_sql(existing, target, sql) }}
  {% endif %}
{% endmacro %}

{% materialization view, adapter='postgres' %}
  {% set existing = load_cached_relation(this) %}
  {% if not millrace_readers(existing) or not existing.is_view %}
    {{ return(materialization_view_default()) }}
  {% endif %}
  {{ return(millrace_update(existing, get_replace_view_sql(existing, sql))) }}
{% endmaterialization %}

{% materialization table, adapter='postgres' %}
  {% set existing = load_cached_relation(this) %}
  {% if not millrace_readers(existing) or not existing.is_table %}
    {{ return(materialization_table_default()) }}
  {% endif %}
  {# A table may store a column in a wider type than its query reports, so the comparison is with an empty table. #}
  {% set contract = config.get('contract').enforced %}
  {% if contract %}{% do get_assert_columns_equivalent(sql) %}{% endif %}
  {% set probe = make_temp_relation(existing) %}
  {% set query = get_empty_schema_sql(model.columns) if contract else sql %}
  {% do run_query((config.get('sql_header') or '') ~ ' CREATE TEMPORARY TABLE ' ~ probe ~ ' AS (\n' ~ query ~ '\n) WITH NO DATA') %}
  {% set old, new = millrace_columns(existing), millrace_columns(probe) %}
  {% do run_query('DROP TABLE ' ~ probe) %}
  {% if old | length != new | length %}{% do millrace_require_no_readers(existing) %}{% endif %}
  {% for was, now in zip(old, new) %}
    {# Earlier releases stored a sum of integers as numeric, and json as jsonb. #}
    {% if was[0] != now[0] or was[1] != now[1] and [was[1], now[1]] not in [['numeric', 'bigint'], ['jsonb', 'json']] %}
      {% do millrace_require_no_readers(existing) %}
    {% endif %}
  {% endfor %}
  {% set rows = get_select_subquery(sql) if contract else sql %}
  {{ return(millrace_update(existing, 'DELETE FROM ' ~ existing ~ '; INSERT INTO ' ~ existing ~ ' (\n' ~ rows ~ '\n)')) }}
{% endmaterialization %}

{# All other rebuilds begin by renaming or dropping the old relation. #}

{% macro millrace_require_no_readers(relation) %}
  {% set readers = millrace_readers(relation) %}
  {% if readers %}
    {% do exceptions.raise_compiler_error(relation ~ " cannot be rebuilt in place, and " ~ readers | join(", ")
      ~ " would be dropped with it; keep its columns and materialization, or drop it with CASCADE and run dbt again") %}
  {% endif %}
{% endmacro %}

{% macro postgres__rename_relation(from_relation, to_relation) %}
  {% do millrace_require_no_readers(from_relation) %}
  {{ return(default__rename_relation(from_relation, to_relation)) }}
{% endmacro %}

{% macro postgres__drop_view(relation) %}DROP VIEW IF EXISTS {{ relation }}{% endmacro %}
{% macro postgres__drop_table(relation) %}DROP TABLE IF EXISTS {{ relation }}{% endmacro %}
{% macro postgres__drop_materialized_view(relation) %}DROP MATERIALIZED VIEW IF EXISTS {{ relation }}{% endmacro %}
