"""What every floor of the sidecar uses: timers, logs, subprocesses and measurements. It knows no group and no packet."""
