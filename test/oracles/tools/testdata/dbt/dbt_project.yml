name: shop
profile: shop
flags:
  send_anonymous_usage_stats: false
models:
  shop:
    +persist_docs: {relation: true, columns: true}
    +grants: {select: [analyst]}
on-run-start: CREATE TABLE IF NOT EXISTS {{ target.schema }}.audit (model TEXT)
