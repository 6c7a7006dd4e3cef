"""The web console in Chromium.

interop/run console NAME...    only the checks whose names contain one of these
interop/run console --shots    retakes the screenshots in docs/images
interop/run console --dist     loads the page from console/dist instead of the binary

CHROMIUM and NGINX override the paths of those programs.
"""
