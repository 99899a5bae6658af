# Alert rules for Prometheus. They expect the nodes of one cluster in a job named heliograph.
groups:
  - name: heliograph
    rules:
      - alert: HeliographNoNodeAnswers
        expr: absent(heliograph_has_leader)
        for: 2m
        annotations:
          summary: No node serves metrics. Start the nodes, or check the targets and the token of Prometheus.
      - alert: HeliographNodeSilent
        expr: up{job="heliograph"} == 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} serves no metrics. Start it, or check the network to it."
      - alert: HeliographStopped
        expr: min(heliograph_health{state="stopped"}) == 1
        for: 2m
        annotations:
          summary: No images are accepted. `helio status` says why.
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
      - alert: HeliographLittleRoom
        # Less than a tenth of what the node can store, or less than 1 GiB.
        expr: >-
          heliograph_room_bytes < sum without (core) (heliograph_stored_bytes) / 9
          or heliograph_room_bytes < 2^30
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} is running out of space. Receive or drop images, or give it a larger disk."
      - alert: HeliographLittleMemory
        expr: >-
          max(heliograph_memory_image_bytes / heliograph_memory_image_limit_bytes) >= 0.8
          or max(heliograph_memory_key_bytes / heliograph_memory_key_limit_bytes) >= 0.8
        for: 5m
        annotations:
          summary: The budget for memory is running out. `helio status` has the remedy.
      - alert: HeliographDriveFailed
        expr: heliograph_drives_failed + heliograph_log_unreadable > 0
        for: 1m
        annotations:
          summary: A drive of {{ $labels.instance }} fails. `helio status` names it.
      - alert: HeliographImagesStranded
        expr: heliograph_images_stranded > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot read the last copies of images. Bring its drive back."
      - alert: HeliographImagesDamaged
        expr: max(heliograph_images_damaged) > 0 or max(heliograph_retained_damaged) > 0
        annotations:
          summary: No node has the bytes of some images. `helio peek` shows them; have them sent again.
      - alert: HeliographCopiesMissing
        expr: >-
          max(heliograph_images_with_few_copies) > 0
          or max(heliograph_images_with_copy_down) > 0
          or max(heliograph_repairs) > 0
          or max(heliograph_images_unreadable) > 0
        for: 15m
        annotations:
          summary: Images lack copies. Stop no node; `helio status` says what to do.
      - alert: HeliographStalled
        expr: max by (stage) (heliograph_stalled) > 0
        for: 1m
        annotations:
          summary: Images do not get through ({{ $labels.stage }}), although the nodes are up. `helio status` says where.
      - alert: HeliographSendersRefused
        # A refusal shows for five minutes, so a typo fires nothing.
        expr: sum by (reason) (heliograph_recent_refusals) > 0
        for: 15m
        annotations:
          summary: Senders keep being refused ({{ $labels.reason }}). `helio status` has the remedy.
      - alert: HeliographSendersRefusedForHours
        # For senders that try only once an hour.
        expr: sum by (reason) (max_over_time(heliograph_recent_refusals[1h])) > 0
        for: 6h
        annotations:
          summary: Requests were refused in each of the last six hours ({{ $labels.reason }}). Check the clients' logs.
      - alert: HeliographKeyExpires
        expr: heliograph_key_expires_seconds - time() < 30 * 86400
        annotations:
          summary: The key of {{ $labels.instance }} expires within 30 days. Run `helio keys renew`.
      - alert: HeliographCannotRestart
        expr: max(heliograph_troubles{kind="files_deleted"}) > 0
        annotations:
          summary: Files that a node needs were deleted. Read `helio status` before anything restarts it.
      - alert: HeliographNotHealthy
        expr: max by (kind) (heliograph_troubles) > 0
        for: 30m
        annotations:
          summary: The cluster reports {{ $labels.kind }}. `helio status` has the remedy.

  # The times suit inboxes that are emptied within minutes. In a cluster with keys, these rules need the setting metrics_inboxes.
  - name: heliograph-inboxes
    rules:
      - alert: HeliographInboxStuck
        # The oldest image may be one that a reviewer has rejected. Such a pool is stuck if others wait, and it never shrinks.
        expr: >-
          max by (inbox) (heliograph_inbox_oldest_seconds) > 3600
          unless on (inbox) (heliograph_inbox_rejected > 0 and (
          min_over_time(heliograph_inbox_images[1h]) <= heliograph_inbox_rejected
          or resets(heliograph_inbox_bytes[1h]) > 0))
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
        # Not those that people have rejected. A scrape may lack their number.
        expr: >-
          max by (inbox) (heliograph_inbox_failed - heliograph_inbox_rejected or heliograph_inbox_failed) > 0
        for: 1m
        annotations:
          summary: See `helio peek {{ $labels.inbox }} --failed`.
      - alert: HeliographKeysStopped
        expr: max by (inbox) (heliograph_inbox_stopped_keys) > 0
        for: 1m
        annotations:
          summary: Failed images hold up their keys in {{ $labels.inbox }}. Retry or drop them.
      - alert: HeliographImagesDeleted
        expr: >-
          max by (inbox) (increase(heliograph_inbox_expired_total[15m])
          + increase(heliograph_inbox_dropped_total[15m])) > 0
        annotations:
          summary: Images of {{ $labels.inbox }} were deleted without being received.
      - alert: HeliographSenderSilent
        # After a week the sender counts as retired. For those that pause at night, narrow it: {sender=~"camera-.*"}.
        # Whoever has sent fewer than ten images was only trying the route.
        expr: >-
          (time() - max by (route, sender) (heliograph_route_sender_last_seconds) > 3600) < 7 * 86400
          unless max by (route, sender) (heliograph_route_sender_images_total) < 10
        for: 5m
        annotations:
          summary: The route {{ $labels.route }} has accepted nothing from {{ $labels.sender }} for an hour. Check that sender's log.

  # These read the files heliograph-NAME.prom that watchers write for the node exporter. See operate/monitoring.md.
  - name: heliograph-watchers
    rules:
      - alert: HeliographWatcherDown
        # A watcher writes its file at least every 30 s. The exporter goes on serving the file of a dead one.
        expr: time() - node_textfile_mtime_seconds{file=~"(.*/)?heliograph-[^/]*"} > 120
        for: 3m
        annotations:
          summary: The watcher that writes {{ $labels.file }} on {{ $labels.instance }} does not run. Check its log.
      - alert: HeliographWatcherSilent
        # After a week the watcher counts as retired.
        expr: max_over_time(heliograph_watch_held_up[7d]) unless heliograph_watch_held_up
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} serves no metrics for {{ $labels.folder }}. Check the machine and its node exporter."
      - alert: HeliographWatcherHeldUp
        expr: heliograph_watch_held_up == 1
        for: 5m
        annotations:
          summary: The cluster takes no images from {{ $labels.folder }} on {{ $labels.instance }}. The watcher's log says why.
      - alert: HeliographWatcherBehind
        # 0 means that no file waits.
        expr: time() - (heliograph_watch_oldest_timestamp_seconds != 0) > 900
        for: 15m
        annotations:
          summary: Old files wait in {{ $labels.folder }} on {{ $labels.instance }}. Check the watcher's log and its network.
      - alert: HeliographWatcherBacklogGrows
        # Comparing the least with the most ignores bursts that are sent in between.
        expr: >-
          min_over_time(heliograph_watch_backlog_files[10m])
          > max_over_time(heliograph_watch_backlog_files[10m] offset 15m)
        for: 15m
        annotations:
          summary: Files arrive in {{ $labels.folder }} on {{ $labels.instance }} faster than they are sent.
      - alert: HeliographWatcherFilesFail
        expr: heliograph_watch_passed_over_files > 0
        for: 15m
        annotations:
          summary: Files in {{ $labels.folder }} on {{ $labels.instance }} cannot be sent or removed. The watcher's log names them.
      - alert: HeliographWatcherFolderMissing
        expr: heliograph_watch_folder_missing + heliograph_watch_move_to_missing > 0
        for: 5m
        annotations:
          summary: On {{ $labels.instance }}, {{ $labels.folder }} or the directory of --move-to is gone. Mount its drive.

  # These read the files helio-archive-NAME.prom that archivers write for the node exporter. See operate/monitoring.md.
  - name: heliograph-archivers
    rules:
      - alert: HeliographArchiverDown
        expr: time() - node_textfile_mtime_seconds{file=~"(.*/)?helio-archive-[^/]*"} > 120
        for: 3m
        annotations:
          summary: The archiver that writes {{ $labels.file }} on {{ $labels.instance }} does not run. Check its log.
      - alert: HeliographArchiverSilent
        # After a week the archiver counts as retired.
        expr: max_over_time(heliograph_archive_held_up[7d]) unless heliograph_archive_held_up
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} serves no metrics for {{ $labels.archive }}. Check the machine and its node exporter."
      - alert: HeliographArchiverHeldUp
        expr: heliograph_archive_held_up == 1
        for: 5m
        annotations:
          summary: "{{ $labels.archive }} takes no images, so they wait in {{ $labels.pool }}. The archiver's log says why."
      - alert: HeliographArchiveNeedsRepair
        expr: heliograph_archive_damaged_files > 0 or heliograph_archive_upkeep_failing > heliograph_archive_held_up
        for: 15m
        annotations:
          summary: The index of {{ $labels.archive }} is damaged, or cannot be merged or erased from. The archiver's log says why.

  # The FTP server writes its metrics into a file, helio-ftp-NAME.prom, which the node exporter serves. See operate/monitoring.md.
  - name: heliograph-ftp
    rules:
      - alert: HeliographFtpDown
        expr: time() - node_textfile_mtime_seconds{file=~"(.*/)?helio-ftp-[^/]*"} > 120
        for: 3m
        annotations:
          summary: The FTP server that writes {{ $labels.file }} on {{ $labels.instance }} does not run. Check its log.
      - alert: HeliographFtpSilent
        # After a week the server counts as retired.
        expr: max_over_time(heliograph_ftp_connections[7d]) unless heliograph_ftp_connections
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} serves no metrics for {{ $labels.server }}. Check the machine and its node exporter."
      - alert: HeliographFtpHeldUp
        expr: heliograph_ftp_held_up == 1
        for: 5m
        annotations:
          summary: The cluster takes no images of {{ $labels.camera }} from {{ $labels.instance }}. The FTP server's log says why.
      - alert: HeliographFtpSpoolBehind
        # 0 means that no image waits.
        expr: time() - (heliograph_ftp_spool_oldest_timestamp_seconds != 0) > 900
        for: 15m
        annotations:
          summary: Old images of {{ $labels.camera }} are only on {{ $labels.instance }}. Check the FTP server's log and its network.
      - alert: HeliographFtpSpoolFills
        expr: heliograph_ftp_spool_bytes / heliograph_ftp_spool_limit_bytes > 0.8
        for: 1m
        annotations:
          summary: The spool of {{ $labels.camera }} on {{ $labels.instance }} is nearly full. Raise spool_bytes, or end the outage.
      - alert: HeliographFtpImagesRefused
        expr: heliograph_ftp_spool_refused_files > 0
        for: 5m
        annotations:
          summary: The cluster has refused confirmed images of {{ $labels.camera }}. The log on {{ $labels.instance }} says how to resend them.
      - alert: HeliographFtpUploadsFail
        expr: increase(heliograph_ftp_refusals_total[15m]) > 0
        annotations:
          summary: Uploads of {{ $labels.camera }} fail ({{ $labels.reason }}), and it may not repeat them. See the log on {{ $labels.instance }}.
