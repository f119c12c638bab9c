version: 2
sources:
  - name: shop
    schema: public
    tables: [{name: sales}, {name: items}]
models:
  - name: totals
    description: Each region's sales.
    columns:
      - name: region
        description: NULL for online sales.
        data_tests:
          - unique: {config: {store_failures: true}}
          - relationships: {arguments: {to: ref('regions'), field: region}}
          - accepted_values: {arguments: {values: [north, south]}}
  - name: catalog
    config: {contract: {enforced: true}}
    columns: &contract
      - {name: id, data_type: integer, constraints: [{type: primary_key}]}
      - {name: name, data_type: varchar(30), constraints: [{type: unique}, {type: not_null}]}
      - {name: price, data_type: "numeric(10, 2)", constraints: [{type: check, expression: price > 0}]}
  - name: listing
    config: {contract: {enforced: true}}
    columns: *contract
snapshots:
  - name: price_history
    relation: source('shop', 'items')
    config: {unique_key: id, strategy: timestamp, updated_at: changed}
  - name: sale_history
    relation: ref('staged')
    config: {unique_key: nr, strategy: check, check_cols: all, hard_deletes: invalidate}
unit_tests:
  - name: units_are_summed
    model: by_item
    given: [{input: ref('staged'), rows: [{item: 1, units: 2}, {item: 1, units: 3}]}]
    expect: {rows: [{item: 1, units: 5}]}
