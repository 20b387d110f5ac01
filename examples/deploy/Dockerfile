# docker build -t pubsub -f examples/deploy/Dockerfile .
FROM python:3.15 AS build
# Go builds the Raft library.
COPY --from=golang:1.27 /usr/local/go /usr/local/go
ENV PATH=$PATH:/usr/local/go/bin
COPY . /src
RUN PUBSUB_EXTENSIONS=yes pip wheel --no-cache-dir --wheel-dir /wheels '/src[all]'

FROM python:3.15-slim
RUN --mount=type=bind,from=build,source=/wheels,target=/wheels \
    pip install --no-cache-dir --no-index --find-links /wheels 'txpubsub[all]'
# The official Helm chart calls this name to begin lame duck mode.
RUN ln -s pubsub-server /usr/local/bin/nats-server
# Existing volumes belong to 999, Debian's first system id. pubsub-admin keeps state in the home.
RUN groupadd --system --gid 999 pubsub \
    && useradd --system --uid 999 --gid 999 --create-home pubsub \
    && install -d -o 999 -g 999 /data
COPY --chmod=644 examples/deploy/healthcheck.py /usr/local/lib/pubsub-healthcheck.py
# Relative paths are in the volume. With a read-only root, so are temporary files.
WORKDIR /data
# the default store_dir
ENV STATE_DIRECTORY=/data
# numeric, so that Kubernetes can verify runAsNonRoot
USER 999:999
EXPOSE 4222 8222
# Large streams take minutes to open.
HEALTHCHECK --interval=10s --timeout=10s --start-period=10m \
    CMD ["python3", "-I", "/usr/local/lib/pubsub-healthcheck.py"]
# Process 1 loses a signal that has no handler, unless it is blocked. The server replaces env, and
# unblocks these signals when it can handle them.
ENTRYPOINT ["env", "--block-signal=TERM,INT,USR2", "pubsub-server"]
