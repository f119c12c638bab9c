{{ config(materialized='table') }}
SELECT id, name, price FROM {{ source('shop', 'items') }}
