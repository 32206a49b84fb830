"""MetalLB in a cluster that it shares with kubecarp and with another MetalLB."""

import json

from bench.cluster_contenders import FastMetalLB, MetalLB

_HOST_PORTS = {"--port": 9120, "--health-probe-port": 17472, "--ml-bindport": 7946}
"""The ports of the speaker, by its options."""


class _Beside:
    """Gives an installation its own namespace, class, addresses and ports. Each has another ``number``."""

    number = 0

    def __init__(self):
        self.namespace = f"metallb-{self.number}"
        self.class_option = f"--lb-class={self.namespace}"
        first, *_, last = self.addresses(10)
        self.pool = f"{first}-{last}"

    def addresses(self, count):
        return [f"10.77.0.{210 + 10 * self.number + one}" for one in range(count)]

    def service(self, name, address, **spec):
        return super().service(f"{self.namespace}-{name}", address, loadBalancerClass=self.namespace, **spec)

    def _tuned(self, bodies):
        return [self._separate(body) for body in super()._tuned(bodies)]

    def _separate(self, body):
        if body["kind"] not in ("Deployment", "DaemonSet"):
            return body
        options = [self.class_option]
        if body["kind"] == "DaemonSet":
            for option, port in _HOST_PORTS.items():
                body = json.loads(json.dumps(body).replace(str(port), str(port + self.number)))
                options.append(f"{option}={port + self.number}")
        body["spec"]["template"]["spec"]["containers"][0]["args"] += options
        return body


class _Default(_Beside, MetalLB):
    pass


class _Fast(_Beside, FastMetalLB):
    number = 1


PEERS = _Default(), _Fast()
