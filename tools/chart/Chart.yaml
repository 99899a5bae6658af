apiVersion: v2
name: heliograph
description: A replicated queue for images
version: 0.8.0
appVersion: 0.8.0
# A pod's number is its node's id, so the StatefulSet counts from 1.
kubeVersion: ">=1.28.0-0"
