apiVersion: v2
name: shop
description: An application with two instances. Tests copy the instance chart into charts/.
version: 1.0.0
dependencies:
  - {name: holdfast-instance, version: "*", alias: cache, condition: cache.enabled}
  - {name: holdfast-instance, version: "*", alias: jobQueue, condition: jobQueue.enabled}
