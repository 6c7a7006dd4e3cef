"""Spring Cloud and Zooid's commands share a service."""
