# Example alert rules for Prometheus. The times suit inboxes that are emptied within minutes.
groups:
  - name: heliograph
    rules:
      - alert: HeliographNoLeader
        expr: max(heliograph_has_leader) == 0
        for: 1m
        annotations:
          summary: No images are accepted. Start a majority of the nodes.
      - alert: HeliographNodeDown
        expr: max(heliograph_nodes_down) > 0
        for: 5m
        annotations:
          summary: A node is down. `helio status` names it.
      - alert: HeliographInboxStuck
        expr: max by (inbox) (heliograph_inbox_oldest_seconds) > 3600
        for: 5m
        annotations:
          summary: An image has waited in {{ $labels.inbox }} for more than an hour.
      - alert: HeliographNobodyReceives
        expr: >-
          max by (inbox) (heliograph_inbox_images - heliograph_inbox_failed) > 0
          and sum by (inbox) (heliograph_inbox_receivers) == 0
        for: 15m
        annotations:
          summary: Images wait in {{ $labels.inbox }}, and no receiver or worker is connected.
      - alert: HeliographImagesFailed
        expr: max by (inbox) (heliograph_inbox_failed) > 0
        annotations:
          summary: See `helio peek {{ $labels.inbox }} --failed`.
      - alert: HeliographImagesDeleted
        expr: >-
          max by (inbox) (increase(heliograph_inbox_expired_total[15m])
          + increase(heliograph_inbox_dropped_total[15m])) > 0
        annotations:
          summary: Images of {{ $labels.inbox }} were deleted without being received.
