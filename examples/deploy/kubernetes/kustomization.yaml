namespace: shop
images:
  - { name: app, newName: registry.example/shop, newTag: 1.0.0 }
resources: [namespace.yaml, postgres.yaml, catalog.yaml, orders.yaml, gateway.yaml]
