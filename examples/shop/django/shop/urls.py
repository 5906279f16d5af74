from django.urls import path

from . import push, views

urlpatterns = [
    path("emails", views.add_email),
    path("events", views.add_event),
    path("orders", views.place_order),
    path("orders/<order>", views.show_order),
    path("orders/<order>/approval", views.approve),
    path("tasks/invoice", push.invoice),
]
