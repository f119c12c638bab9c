{{ config(materialized='incremental', unique_key='nr', incremental_strategy='merge', on_schema_change='fail') }}
SELECT * FROM {{ ref('staged') }}
