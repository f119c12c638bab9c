# Prints what Active Record finds in the database at the URL in ARGV[0].
require "active_record"

ActiveRecord::Base.establish_connection(ARGV[0])
found = ActiveRecord::Base.connection
found.tables.sort.each do |table|
  found.columns(table).each { |c| p [table, c.name, c.sql_type, c.null, c.comment] }
  p [table, found.primary_keys(table)]
  found.foreign_keys(table).each { |key| p [table, key.column, key.to_table, key.primary_key] }
  found.indexes(table).each { |index| p [table, index.name, index.columns, index.unique] }
end
