apiVersion: v2
name: surus
description: A highly available PostgreSQL cluster without an operator
type: application
version: 0.11.0
appVersion: 0.11.0
# StatefulSets support minReadySeconds from this version.
kubeVersion: ">=1.25.0-0"
keywords: [postgresql, high-availability]
