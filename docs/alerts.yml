# muon's alert rules for Prometheus. guides/health_and_metrics.md shows how to load them.
#
# They need a scrape at least once a minute. If your targets have labels named service, endpoint or node, as with
# Kubernetes' ServiceMonitor, set honor_labels, so that muon's labels keep their names.
#
# increase() misses the failure with which a series begins, and only the status internal has a series in advance.
# So the rules count the failures of the last 5 minutes in three cases:
#   1. The process is younger than that: all its failures.
#   2. Prometheus knew the process then: the difference, or all failures of a series that is new.
#   3. Prometheus has found the process later, as after a deployment: the increase since then.
groups:
  - name: muon
    rules:
      # The statuses that are left out are mistakes of callers. Refusals, such as "sold out" or a customer's limit, are
      # subtracted, because overload and a full disk have the same statuses. `for` outlasts a node that stops.
      - alert: MuonCallsFail
        expr: |
          sum by (job, service, endpoint) (
            muon_server_requests_total{endpoint!="unknown", status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}
              and on (job, instance) time() - process_start_time_seconds < 5 * 60
            or
            (
              muon_server_requests_total{endpoint!="unknown", status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}
                - muon_server_requests_total offset 5m
              or
              muon_server_requests_total{endpoint!="unknown", status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}
            )
              and on (job, instance) process_start_time_seconds == process_start_time_seconds offset 5m
            or
            increase(muon_server_requests_total{endpoint!="unknown", status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}[5m])
              and muon_server_requests_total
            or
            -sum without (status) (
              muon_server_refusals_total
                and on (job, instance) time() - process_start_time_seconds < 5 * 60
              or
              (muon_server_refusals_total - muon_server_refusals_total offset 5m or muon_server_refusals_total)
                and on (job, instance) process_start_time_seconds == process_start_time_seconds offset 5m
              or
              increase(muon_server_refusals_total[5m])
                and muon_server_refusals_total
            )
          )
          > 0.05 * sum by (job, service, endpoint) (increase(muon_server_requests_total[5m]))
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Over 5% of the calls of {{ $labels.service }} {{ $labels.endpoint }} fail or time out"
          command: muon trace

      # Responses that no method has made, such as those of a middleware that throws.
      - alert: MuonSiteFails
        expr: |
          sum by (job, service) (
            muon_site_responses_total{result="error"}
              and on (job, instance) time() - process_start_time_seconds < 5 * 60
            or
            (muon_site_responses_total{result="error"} - muon_site_responses_total offset 5m or muon_site_responses_total{result="error"})
              and on (job, instance) process_start_time_seconds == process_start_time_seconds offset 5m
            or
            increase(muon_site_responses_total{result="error"}[5m])
              and muon_site_responses_total
          )
          > 0.05 * sum by (job, service) (increase(muon_site_responses_total[5m]))
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Over 5% of the requests to the site of {{ $labels.service }} fail outside of its methods"
          command: "muon logs {{ $labels.service }} --level error"

      # `muon api` and the command's other servers. Any client can cause 501. A deployment can fail a few requests, so
      # `for` is longer than the range.
      - alert: MuonGatewayFails
        expr: |
          sum by (job, route) (increase(muon_http_requests_total{code=~"5..", code!="501"}[5m]))
          > 0.05 * sum by (job, route) (increase(muon_http_requests_total[5m]))
        for: 6m
        labels:
          severity: critical
        annotations:
          summary: "Over 5% of the requests for {{ $labels.route }} fail at the gateway {{ $labels.job }}"
          command: muon doctor

      # What only callers see, such as a network that is cut. A stream that a deployment ends can count as a failure
      # here, so `for` is longer than the range. A single failure raises an alert where it fails a method or a job.
      # Only the nodes can tell a refusal from overload, so a status with which they refuse calls is left to them.
      - alert: MuonOutgoingCallsFail
        expr: |
          sum by (job, service, endpoint) (
            increase(muon_client_requests_total{status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}[5m])
            unless on (service, endpoint, status) last_over_time(muon_server_refusals_total[5m])
          )
          > 0.05 * sum by (job, service, endpoint) (increase(muon_client_requests_total[5m]))
          unless on (job, service, endpoint) ALERTS{alertname="MuonCallsFail"}
          unless on (job, service) ALERTS{alertname="MuonServiceHasNoNodes"}
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Callers of {{ $labels.service }} {{ $labels.endpoint }} see failures that its nodes do not report"
          command: muon trace

      # A method fails on this node, and works on another. A bad version has one alert for each of its nodes.
      # The last line keeps a new process from inheriting the failures of the one that had its address.
      - alert: MuonNodeFails
        expr: |
          muon_service_info and on (job, instance, service) (
            sum without (status) (
              increase(muon_server_requests_total{endpoint!="unknown", status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}[5m])
            )
            > clamp_min(0.05 * sum without (status) (increase(muon_server_requests_total[5m])), 3)
            and on (job, service, endpoint)
            sum without (status) (
              increase(muon_server_requests_total{status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}[5m])
            )
            < 0.01 * sum without (status) (increase(muon_server_requests_total[5m]))
            and on (job, instance) time() - process_start_time_seconds > 5 * 60
          )
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} with version {{ $labels.version }} fails calls that other nodes answer"
          command: "muon logs {{ $labels.service }} --level warn"

      - alert: MuonNodeIsNotReady
        expr: muon_service_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The process at {{ $labels.instance }} is not ready"
          command: muon health

      # Not `up == 0`, because /sd drops a dead target. After you have retired a service, silence this for a day.
      - alert: MuonServiceHasNoNodes
        expr: |
          group by (job, service) (last_over_time(muon_service_info[1d]))
          unless on (job, service) muon_service_info
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.service }} has no node that Prometheus can reach"
          command: "muon health {{ $labels.service }}"

      # Compares the time of the last failure with that of the last success on any node. So the alert outlasts a
      # deployment, and ends with the next success, or after a day. A job has no caller who could make a mistake.
      - alert: MuonJobFails
        expr: |
          max_over_time(
            timestamp(
              sum by (job, service, method) (
                muon_job_runs_total{status!~"ok|canceled"}
                  and on (job, instance) time() - process_start_time_seconds < 5 * 60
                or
                muon_job_runs_total{status!~"ok|canceled"} - muon_job_runs_total offset 5m
                or
                muon_job_runs_total{status!~"ok|canceled"} and on (job, instance) process_start_time_seconds offset 5m
              ) > 0
            )[1d:1m]
          ) - 5 * 60
          > max by (job, service, method) (max_over_time(muon_job_last_success_timestamp_seconds[1d]))
        labels:
          severity: warning
        annotations:
          summary: "The job {{ $labels.method }} of {{ $labels.service }} has failed, and has not succeeded since"
          command: "muon get {{ $labels.service }}"

      - alert: MuonPublishingFails
        expr: |
          sum by (job, topic) (
            muon_events_published_total{status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}
              and on (job, instance) time() - process_start_time_seconds < 5 * 60
            or
            (
              muon_events_published_total{status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}
                - muon_events_published_total offset 5m
              or
              muon_events_published_total{status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}
            )
              and on (job, instance) process_start_time_seconds == process_start_time_seconds offset 5m
            or
            increase(muon_events_published_total{status!~"ok|canceled|invalid_argument|out_of_range|unauthenticated|permission_denied|not_found|already_exists"}[5m])
              and muon_events_published_total
          )
          > 0.05 * sum by (job, topic) (increase(muon_events_published_total[5m]))
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Over 5% of the events on {{ $labels.topic }} cannot be published"
          command: muon trace

      # The second case is for brokers that do not know the age of an event, such as RabbitMQ.
      - alert: MuonQueueIsBehind
        expr: |
          group by (job, topic, queue) (
            (
              muon_queue_oldest_event_age_seconds > 15 * 60
              or
              muon_queue_oldest_event_age_seconds == 0 and min_over_time(muon_queue_waiting_events[15m]) >= 1000
              unless muon_queue_age_known == 1
            )
            unless muon_queue_members == 0
            unless muon_queue_paused == 1
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The queue {{ $labels.queue }} of {{ $labels.topic }} is behind"
          command: muon events

      - alert: MuonQueueHasNoMembers
        expr: max by (job, topic, queue) (muon_queue_waiting_events > 0 and muon_queue_members == 0 unless muon_queue_paused == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Events wait in the queue {{ $labels.queue }} of {{ $labels.topic }}, which has no members"
          command: muon events

      - alert: MuonQueueIsPaused
        expr: max by (job, topic, queue) (muon_queue_paused == 1)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The queue {{ $labels.queue }} of {{ $labels.topic }} has been paused for an hour"
          command: muon events

      - alert: MuonOutboxIsBehind
        expr: max by (job, outbox) (muon_outbox_oldest_event_age_seconds) > 5 * 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Events wait in the outbox {{ $labels.outbox }}"
          command: muon events

      # The second case is for brokers that cannot count their dead letters.
      - alert: MuonDeadLetters
        expr: max by (job) (muon_dead_letters > 0 or increase(muon_dead_letters_total[5m]) > 0)
        labels:
          severity: warning
        annotations:
          summary: There are dead letters
          command: muon events

      - alert: MuonRunsAreBlocked
        expr: max by (job, service, workflow) (muon_workflow_blocked_runs) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The workflow {{ $labels.workflow }} of {{ $labels.service }} has blocked runs"
          command: "muon workflows {{ $labels.service }} {{ $labels.workflow }} --state blocked"

      - alert: MuonWorkflowIsPaused
        expr: max by (job, service, workflow) (muon_workflow_paused == 1)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A pause has held back runs of {{ $labels.service }} {{ $labels.workflow }} for an hour"
          command: muon workflows

      # A failover leaves a database without a standby for a while, so this waits for the operator's first repair.
      - alert: MuonDataIsAtRisk
        expr: max by (job, part) (muon_data_at_risk) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A failure of a server can lose data of the {{ $labels.part }}"
          command: muon doctor

      - alert: MuonSettingIsIgnored
        expr: max by (job, config) (muon_config_ignored_changes) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A change of the config {{ $labels.config }} is ignored"
          command: muon doctor

      # Compares the lowest values, which garbage does not raise. A start or a single step ends before `for` does.
      - alert: MuonMemoryGrows
        expr: |
          min_over_time(muon_process_resident_memory_bytes[10m])
          - min_over_time(muon_process_resident_memory_bytes[10m] offset 20m)
          > 10e6
        for: 40m
        labels:
          severity: warning
        annotations:
          summary: "The memory of the process at {{ $labels.instance }} has grown for an hour"
          command: muon web
