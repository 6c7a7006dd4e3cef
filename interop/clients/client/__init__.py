"""The crate zooid-client on Zooid and Apache ZooKeeper.

interop/run client RELEASE...    only on these releases of Apache ZooKeeper, such as 3.5.10
interop/run client outside       in projects outside the checkout, which takes minutes to build
"""
