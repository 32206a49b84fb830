# syntax=docker/dockerfile:1
# One image for the operator, the agent, the sidecar and kubectl-carp, on amd64 and arm64. It has Python on Debian, and a virtual environment
# whose packages were all checked against their hashes. The dependencies change seldom, so they have a layer of their own.

FROM python:3.15-slim-trixie AS build
# For a mirror of PyPI: --build-arg PIP_INDEX_URL=https://...
ARG PIP_INDEX_URL
ARG PIP_CERT
WORKDIR /src
COPY requirements.lock pyproject.toml tools/closure.py ./
RUN python3 closure.py --build >build.lock \
 && python3 closure.py operator >runtime.lock \
 && python3 -m venv /build \
 && /build/bin/pip install --no-cache-dir --require-hashes -r build.lock \
 && python3 -m venv --without-pip /opt/kubecarp \
 && /build/bin/pip --python /opt/kubecarp/bin/python install --no-cache-dir --no-compile --only-binary :all: --require-hashes -r runtime.lock

# The packages stay whole, except for the asynchronous twin of the kubernetes client, which nothing imports. Their commands stay off the PATH.
# The root file system is read-only at run time, so Python could not store bytecode then, and would compile everything at each start.
RUN rm -r /opt/kubecarp/lib/python3.*/site-packages/kubernetes/aio \
 && find /opt/kubecarp/bin -type f -delete \
 && /opt/kubecarp/bin/python -m compileall -q -j 0 --invalidation-mode unchecked-hash /opt/kubecarp/lib

COPY . .
RUN /build/bin/pip wheel --no-cache-dir --no-build-isolation --no-deps --wheel-dir /wheels . \
 && /build/bin/pip --python /opt/kubecarp/bin/python install --no-cache-dir --no-compile --no-index --no-deps --prefix /ours /wheels/*.whl \
 && /opt/kubecarp/bin/python -m compileall -q --invalidation-mode unchecked-hash -s /ours -p /opt/kubecarp /ours/lib

# The base image has no bytecode either, and it has parts that only a build, a desktop or iconv needs.
# The scripts of health checks and hooks expect Python in /usr/bin.
FROM python:3.15-slim-trixie AS system
RUN cd /usr/local \
 && rm -rf bin/pip* bin/idle* include /usr/lib/*/gconv /var/cache/debconf/*-old /var/cache/ldconfig/aux-cache /var/lib/apt/lists/* /var/log/* \
 && ln -s /usr/local/bin/python3 /usr/bin/python3 \
 && cd lib/python3.15 \
 && rm -rf ensurepip idlelib lib-dynload/_test* profiling pydoc_data site-packages/* tkinter turtledemo \
 && python3 -m compileall -q -f -j 0 --invalidation-mode unchecked-hash "$PWD"

# A copy of that system is one layer, so the nodes do not download what was removed.
FROM scratch
COPY --from=system / /
COPY --from=build /opt/kubecarp /opt/kubecarp
COPY --from=build /ours /opt/kubecarp
LABEL org.opencontainers.image.title="kubecarp" \
      org.opencontainers.image.description="Virtual IP addresses that survive the death of their host" \
      org.opencontainers.image.version="0.12.0" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/opt/kubecarp/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1
# These settings of malloc save memory. Python's threads never run at the same time, so they share one arena, which saves 0.9 MB in the sidecar.
# The caches of its seven threads would grow to 0.6 MB. Large buffers are mapped separately, because Python shrinks them to the bytes
# that it has received, which would leave 0.3 MB of holes in the heap.
ENV GLIBC_TUNABLES=glibc.malloc.arena_max=1:glibc.malloc.tcache_count=0:glibc.malloc.mmap_threshold=65536:glibc.malloc.trim_threshold=65536
# The image names no user. The sidecar needs uid 0 for its two capabilities, and the operator and the agent run with any other.
ENTRYPOINT ["carp-sidecar"]
CMD ["run"]
