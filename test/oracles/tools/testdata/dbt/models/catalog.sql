{{ config(materialized='table') }}
SELECT name, price, id FROM {{ source('shop', 'items') }}
