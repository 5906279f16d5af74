# A replica set in each form: removed, embedded, and in two databases.
replicaSets: 4
removedSets: [s1]
postgres:
  - {replicaSets: [s3], url: "postgres://u:hunter2@db/d?a=$(b)", schemaPrefix: shop}
  - {replicaSets: [s4], secret: {name: "123", key: uri}, schemas: {s4: single}, createTables: false}
